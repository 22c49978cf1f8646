// model.js turns the survey into rows. A row has a key that is unique in its table, and most have a level, a state and a note.

import { BAD, WARN, IDLE, OK } from './format.js';

const noRate = { Sent: 0, Received: 0 };
const keyOf = (...parts) => JSON.stringify(parts);
export const sum = (rows, value) => rows.reduce((total, row) => total + value(row), 0);
export const traffic = row => row.Rate.Sent + row.Rate.Received;

// group returns the rows by key.
export function group(rows, key) {
  const groups = new Map();
  for (const row of rows) {
    const k = key(row);
    if (groups.has(k)) groups.get(k).push(row);
    else groups.set(k, [row]);
  }
  return groups;
}

function hostState(h) {
  if (h.Silent) return { level: BAD, state: 'silent', note: h.Silent };
  if (!h.Version) return { level: IDLE, state: 'waiting', note: 'has not answered yet' };
  if (h.Problems?.length) return { level: WARN, state: 'problem', note: h.Problems.join('; ') };
  return { level: OK, state: 'ok', note: '' };
}

function linkState(l) {
  const note = [l.Problem, !l.Problem?.includes(l.Reason) && l.Reason].filter(Boolean).join('; ');
  if (l.State !== 'established') return { level: l.Problem ? BAD : IDLE, state: l.State || 'unknown', note };
  if (!l.Problem) return { level: OK, state: 'ok', note };
  return l.Path === 'none' ? { level: BAD, state: 'down', note } : { level: WARN, state: 'degraded', note };
}

// healthState returns no state for a container that is healthy or has no health check.
const healthState = c => ({ state: c.Health, level: c.Health ? { unhealthy: BAD }[c.Health] ?? IDLE : OK });

function serviceRow(host, key, targets) {
  const down = targets.filter(t => t.State === 'down');
  const row = { ...targets[0], key, host, targets, label: `${targets[0].At}/${targets[0].Proto}` };
  row.note = down.length ? `no answer from ${[...new Set(down.map(t => t.Target))].join(', ')}` : '';
  if (down.length === targets.length) return { ...row, level: BAD, state: 'down' };
  if (down.length) return { ...row, level: WARN, state: 'degraded' };
  return targets.some(t => t.State === 'up') ? { ...row, level: OK, state: 'up' } : { ...row, level: IDLE, state: 'unknown' };
}

// hostRow returns a host with the rows that depend on no other host. They last until its next update.
function hostRow(h) {
  const host = { ...h, ...hostState(h), key: h.Name, label: h.NickName || h.Name, known: Boolean(h.Version) && !h.Silent };
  const owned = group(h.Names ?? [], n => n.Owner);
  host.containers = (h.Containers ?? []).map(c => ({
    ...c, ...healthState(c), host, key: keyOf(h.Name, c.ID, c.Network, c.MAC), label: c.Name || c.ID, names: [...new Set(owned.get(c.ID)?.map(n => n.Name))],
  }));
  const byID = group(host.containers, c => c.ID);
  host.containerCount = byID.size;
  host.links = (h.Links ?? []).map(l => ({
    ...l, ...linkState(l), host, key: keyOf(h.Name, l.Peer, l.Address), label: l.NickName || l.Peer || l.Address,
  }));
  host.names = (h.Names ?? []).map(n => ({ ...n, host, key: keyOf(h.Name, n.Name, n.Address, n.Owner), container: byID.get(n.Owner)?.[0] }));
  host.services = [...group(h.Services ?? [], s => keyOf(h.Name, s.Kind, s.Proto, s.At))].map(([key, targets]) => serviceRow(host, key, targets));
  return host;
}

// A Model is the network as the updates so far describe it. It computes each list when a view first needs it.
export class Model {
  #hosts = new Map();
  #catalogue = {};
  #lists = new Map();

  apply(update) {
    this.selfName = update.Self;
    update.Gone?.forEach(name => this.#hosts.delete(name));
    update.Hosts?.forEach(h => this.#hosts.set(h.Name, hostRow(h)));
    this.#catalogue = update.Catalogue ?? this.#catalogue;
    this.#lists.clear();
  }

  #list(name, compute) {
    if (!this.#lists.has(name)) this.#lists.set(name, compute());
    return this.#lists.get(name);
  }

  #ofHosts(name) { return this.#list(name, () => [].concat(...this.hosts.map(host => host[name]))); }

  host(name) { return this.#hosts.get(name); }
  get self() { return this.host(this.selfName); }
  get hosts() { return this.#list('hosts', () => [...this.#hosts.values()]); }
  get containers() { return this.#ofHosts('containers'); }
  get links() { return this.#ofHosts('links'); }
  get names() { return this.#ofHosts('names'); }
  get services() { return this.#ofHosts('services'); }

  get networks() {
    return this.#list('networks', () => {
      const members = group(this.containers, c => c.Network);
      return (this.#catalogue.Networks ?? []).map(n => {
        const containers = members.get(n.Name) ?? [];
        return {
          ...n, key: n.Name, label: n.Name, containers, hosts: [...new Set(containers.map(c => c.host))],
          level: n.Problem ? BAD : OK, state: n.Problem ? 'problem' : 'ok', note: n.Problem,
          Rate: { Sent: sum(containers, c => c.Rate.Sent), Received: sum(containers, c => c.Rate.Received) },
        };
      });
    });
  }

  get clients() {
    return this.#list('clients', () => {
      const sessions = new Map(this.hosts.flatMap(host => Object.entries(host.Clients ?? {}).map(([name, Rate]) => [name, { host, Rate }])));
      const byLabel = group(this.hosts, host => host.label);
      return (this.#catalogue.Clients ?? []).map(c => ({
        ...c, key: c.Name, label: c.Name, state: c.State, note: c.Fault, level: { connected: OK, unusable: BAD }[c.State] ?? IDLE,
        host: byLabel.get(c.Host)?.[0], Rate: noRate, ...sessions.get(c.Name),
      }));
    });
  }

  // policy is the newest policy that a host reports, or undefined.
  get policy() {
    const newest = this.hosts.reduce((best, { Policy }) => (Policy && (!best || Policy.Version > best.Version) ? Policy : best), undefined);
    return newest?.Default ? newest : undefined;
  }

  // rules are those of the policy, then its other counters. Hosts count by a rule's text, so counts of different versions add up.
  get rules() {
    return this.#list('rules', () => {
      const counters = p => [...p?.Rules ?? [], ...p?.Other ?? []];
      const perHost = host => [...new Map(counters(host.Policy).map(c => [c.Text, { ...c, host, key: host.Name }])).values()];
      const byText = group(this.hosts.flatMap(perHost), c => c.Text);
      const policy = this.policy;
      return counters(policy).map(({ Text, Line }, order) => {
        const counts = byText.get(Text);
        return {
          Text, Line, order, counts, key: keyOf(Line, Text), label: Text === 'default' ? `default ${policy.Default}` : Text,
          Packets: sum(counts, c => c.Packets), Bytes: sum(counts, c => c.Bytes),
        };
      });
    });
  }

  // problems are the rows of all kinds that need attention.
  get problems() {
    return this.#list('problems', () => ['host', 'link', 'network', 'service', 'client'].flatMap(kind =>
      this[kind + 's'].filter(row => row.level <= WARN).map(row => ({ kind, row, key: kind + row.key, level: row.level, state: row.state, note: row.note }))));
  }
}
