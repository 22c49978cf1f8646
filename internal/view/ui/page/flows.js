// flows.js follows the flows of all hosts, and sums them up as connections between services.

import { BAD, IDLE, OK, WARN } from './format.js';
import { group, keyOf, sum } from './model.js';
import { follow } from './stream.js';

export const verdicts = new Map([
  ['allowed', { level: OK, state: 'allowed' }],
  ['denied', { level: BAD, state: 'denied' }],
  ['would-deny', { level: WARN, state: 'would be denied' }],
]);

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

function connection([key, parts]) {
  const [{ Network, From, To, Proto, Port, Verdict, Rule }] = parts;
  return {
    key, parts, Network, Rule, from: serviceOf(From), to: serviceOf(To), port: Port ? `${Proto}/${Port}` : Proto,
    ...verdicts.get(Verdict) ?? { level: IDLE, state: Verdict },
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

  // connections have one row for each network, pair of services, port, verdict and rule.
  get connections() {
    const key = f => keyOf(f.Network, f.From.Kind, f.From.Service, f.To.Kind, f.To.Service, f.Proto, f.Port, f.Verdict, f.Rule);
    return this.#connections ??= [...group(this.#byID.values(), key)].map(connection);
  }
}

export const flows = new Flows();
