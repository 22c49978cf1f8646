// flows.js follows the flows of all hosts, and sums them up as connections between services.

import { BAD, IDLE, OK, WARN } from './format.js';
import { group, keyOf, sum } from './model.js';
import { follow } from './stream.js';

export const verdicts = new Map([
  ['allowed', { level: OK, state: 'allowed' }],
  ['denied', { level: BAD, state: 'denied' }],
  ['would-deny', { level: WARN, state: 'would be denied' }],
]);

// pastStates describe the verdicts that no longer hold.
const pastStates = new Map([['allowed', 'was allowed'], ['denied', 'was denied'], ['would-deny', 'would have been denied']]);

// serviceOf returns the node of a flow's end. Unknown addresses share one node, so that a scan does not fill the map.
export function serviceOf({ Kind, Service }) {
  const path = Kind === 'address' ? [Kind] : [Kind, Service];
  return { name: keyOf(...path), path, kind: Kind, label: Service };
}

// splitService returns a service's project, if it has one, and its name in that project.
export function splitService(service = '') {
  const [, project, name = service] = service.match(/^([^/]+)\/(.+)$/s) ?? [];
  return { project, name };
}

// withPast returns flows with the field past, which says that a verdict no longer holds: its host has marked it, or the same ends have had
// another one since. Names identify the ends, because a container that is created anew keeps only its name.
function withPast(all) {
  const end = e => [e.Kind, e.Service, e.Name, e.Peer, e.Address?.includes(':')];
  return [...group(all, f => keyOf(f.Network, end(f.From), end(f.To), f.Proto, f.Port)).values()].flatMap(alike => {
    const seen = f => Date.parse(f.LastSeen);
    const last = alike.reduce((a, b) => (seen(b) > seen(a) ? b : a));
    return alike.map(f => ({ ...f, past: Boolean(f.Outdated) || f.Verdict !== last.Verdict && seen(f) < seen(last) && !last.Outdated }));
  });
}

function connection([key, parts]) {
  const [{ Network, From, To, Proto, Port, Verdict, Rule, past }] = parts;
  return {
    key, parts, past, Network, Rule, from: serviceOf(From), to: serviceOf(To), port: Port ? `${Proto}/${Port}` : Proto,
    ...verdicts.get(Verdict) ?? { level: IDLE, state: Verdict },
    ...past && { level: IDLE, state: pastStates.get(Verdict) ?? Verdict },
    Count: sum(parts, f => f.Count), Bytes: sum(parts, f => f.Bytes), seen: parts.reduce((last, f) => Math.max(last, Date.parse(f.LastSeen)), 0),
  };
}

// Flows holds the flows between start and stop. Hosts record allowed traffic only during that time.
class Flows {
  #byID = new Map();
  #connections;
  #end;
  notes = [];
  waiting = true; // for the first answer of some host
  refused = false;

  // start opens the stream unless it is open.
  start(onChange) {
    this.#end ??= follow('flows/events', (update, first) => {
      this.#apply(update, first);
      onChange();
    }, state => {
      this.refused = state === 'refused';
      onChange();
    });
  }

  stop() {
    this.#end?.();
    this.#end = undefined;
    this.refused = false;
    this.#apply({ Waiting: 1 }, true);
  }

  #apply({ Flows = [], Gone = [], Notes = [], Waiting }, first) {
    if (first) this.#byID.clear();
    Gone.forEach(id => this.#byID.delete(id));
    Flows.forEach(f => this.#byID.set(f.ID, f));
    this.notes = Notes;
    this.waiting = Waiting > 0;
    this.#connections = undefined;
  }

  // connections have one row for each network, pair of services, port, verdict and rule. Past ones have their own rows.
  get connections() {
    const key = f => keyOf(f.Network, f.From.Kind, f.From.Service, f.To.Kind, f.To.Service, f.Proto, f.Port, f.Verdict, f.Rule, f.past);
    return this.#connections ??= [...group(withPast(this.#byID.values()), key)].map(connection);
  }
}

export const flows = new Flows();
