// model.js turns the survey into rows. A row has a key that is unique in its table, and most have a level, a state and a note.

import { BAD, WARN, IDLE, OK, byLabel, time } from './format.js';
import { linkRow, pairs } from './links.js';

const defaultNetwork = 'weave';
const noRate = { Sent: 0, Received: 0 };
export const keyOf = (...parts) => JSON.stringify(parts);
// isLabel reports whether a rule comes from a container's label.
export const isLabel = rule => rule.endsWith('(weave.allow-from)');
export const sum = (rows, value) => rows.reduce((total, row) => total + value(row), 0);
export const traffic = row => row.Rate.Sent + row.Rate.Received;
const totalRate = rows => ({ Sent: sum(rows, row => row.Rate.Sent), Received: sum(rows, row => row.Rate.Received) });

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
  if (h.Down && h.Ephemeral) return { level: IDLE, state: 'down', note: 'ephemeral' };
  if (h.Down) return { level: BAD, state: 'down', note: (h.Since ? `since ${time(h.Since)}: ` : '') + h.Silent };
  if (h.Silent) return { level: BAD, state: 'silent', note: h.Silent };
  if (!h.Version) return { level: IDLE, state: 'waiting', note: 'has not answered yet' };
  if (h.Problems?.length) return { level: WARN, state: 'problem', note: h.Problems.join('; ') };
  return { level: OK, state: 'ok', note: '' };
}

// healthState returns no state for a container that runs without a health check.
const healthState = c => ({ state: c.Health ?? (c.Healthy && 'healthy'), level: c.Health ? { unhealthy: BAD }[c.Health] ?? IDLE : OK });

// containersOf returns one row for each container that has some of the interfaces.
const containersOf = interfaces => [...group(interfaces, c => keyOf(c.host.Name, c.ID))].map(([key, own]) => ({
  ...own[0], key, interfaces: own, networks: [...new Set(own.map(c => c.Network))], Addresses: own.flatMap(c => c.Addresses ?? []), Rate: totalRate(own),
}));

function serviceRow(host, key, targets) {
  const judged = targets.filter(t => !t.Spare), down = judged.filter(t => t.State === 'down');
  const row = { ...targets[0], key, host, targets, label: `${targets[0].At}/${targets[0].Proto}` };
  row.note = [...group(down, t => t.Reason)].map(([reason, alike]) => {
    const names = [...new Set(alike.map(t => t.Target))].join(', ');
    return reason ? `${names}: ${reason}` : `no answer from ${names}; check that it runs and listens on that port`;
  }).join('; ');
  if (down.length === judged.length) return { ...row, level: BAD, state: 'down' };
  if (down.length) return { ...row, level: WARN, state: 'degraded' };
  return targets.some(t => t.State === 'up') ? { ...row, level: OK, state: 'up' } : { ...row, level: IDLE, state: 'unknown' };
}

// hostRow returns a host with the rows that depend on no other host. They last until its next update.
function hostRow(h) {
  const host = { ...h, ...hostState(h), key: h.Name, label: h.NickName || h.Name, known: Boolean(h.Version) && !h.Silent };
  const owned = group(h.Names ?? [], n => n.Owner);
  const lost = { level: IDLE, state: 'host down', style: 'lost' };
  host.interfaces = ((h.Down ? h.LastContainers : h.Containers) ?? []).map(c => ({
    ...c, ...h.Down ? lost : healthState(c), host, key: keyOf(h.Name, c.ID, c.Network, c.MAC), label: c.Name || c.ID,
    names: [...new Set(owned.get(c.ID)?.map(n => n.Name))],
  }));
  host.containers = containersOf(host.interfaces);
  const byID = group(host.containers, c => c.ID);
  host.ends = new Map((h.Links ?? []).map(l => {
    const far = l.Peer ?? l.Address;
    return [far, { ...l, host, key: [h.Name, far].sort().join(' '), label: l.NickName || far }];
  }));
  const networkAt = new Map([{ Network: defaultNetwork, Addresses: h.Addresses }, ...h.Joined ?? [], ...host.interfaces]
    .flatMap(({ Network, Addresses = [] }) => Addresses.map(prefix => [prefix.split('/')[0], Network])));
  host.names = (h.Names ?? []).map(n => ({
    ...n, host, key: keyOf(h.Name, n.Name, n.Address, n.Owner), container: byID.get(n.Owner)?.[0], Network: networkAt.get(n.Address),
  }));
  host.services = [...group(h.Services ?? [], s => keyOf(h.Name, s.Kind, s.Proto, s.At))].map(([key, targets]) => serviceRow(host, key, targets));
  return host;
}

// meanings explains the counters of unusual packets, which are listed only once they have counted one.
const meanings = new Map(Object.entries({
  other: 'frames that are neither IP nor ARP; the default decides them',
  tagged: 'frames with a VLAN tag, which no policy allows',
  fragments: 'later parts of a fragmented packet whose first part was denied or missing',
  malformed: 'packets with broken IP headers, which no policy allows',
  untracked: 'connections that did not fit into the table of a host, as in a flood',
}));

// A Model is the network as the updates so far describe it. It computes each list when a view first needs it.
export class Model {
  #hosts = new Map();
  #catalogue = {};
  #lists = new Map();
  #pairs = new Map();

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
  get names() { return this.#ofHosts('names'); }
  get services() { return this.#ofHosts('services'); }

  get links() {
    return this.#list('links', () => {
      this.#pairs = pairs(this.#hosts, this.#pairs);
      return [...this.#pairs.values()];
    });
  }

  // linksOf returns the links that a host reports, or else those that others report to it.
  linksOf(host) {
    return host.known ? [...host.ends.values()].map(end => linkRow(end, this.host(end.Peer))) : this.links.filter(l => l.far === host);
  }

  get networks() {
    return this.#list('networks', () => {
      const members = group(this.#ofHosts('interfaces'), c => c.Network);
      return (this.#catalogue.Networks ?? []).map(n => {
        const containers = containersOf(members.get(n.Name) ?? []);
        return {
          ...n, key: n.Name, label: n.Name, containers, hosts: [...new Set(containers.map(c => c.host))],
          level: n.Problem ? BAD : OK, state: n.Problem ? 'problem' : 'ok', note: n.Problem, Rate: totalRate(containers),
        };
      });
    });
  }

  get clients() {
    return this.#list('clients', () => {
      const sessions = new Map(this.hosts.flatMap(host => Object.entries(host.Clients ?? {}).map(([name, Rate]) => [name, { host, Rate }])));
      const labelled = group(this.hosts, host => host.label);
      return (this.#catalogue.Clients ?? []).map(c => ({
        ...c, key: c.Name, label: c.Name, state: c.State, note: c.Fault, level: { connected: OK, unusable: BAD }[c.State] ?? IDLE,
        host: labelled.get(c.Host)?.[0], Rate: noRate, ...sessions.get(c.Name),
      }));
    });
  }

  // policy is the newest policy that a host reports, or undefined.
  get policy() {
    const newest = this.hosts.reduce((best, { Policy }) => (Policy && !Policy.OnlyLabels && (!best || Policy.Version > best.Version) ? Policy : best), undefined);
    return newest?.Default ? newest : undefined;
  }

  // rules are those of all hosts' labels and of the policy, then its other counters. Hosts count by a rule's text, so counts of different versions add up.
  get rules() {
    return this.#list('rules', () => {
      const counters = p => [...p?.Rules ?? [], ...p?.Other ?? []];
      const perHost = host => [...new Map(counters(host.Policy).map(c => [c.Text, { ...c, host, key: host.Name }])).values()];
      const byText = group(this.hosts.flatMap(perHost), c => c.Text);
      const policy = this.policy;
      const labels = [...byText.keys()].filter(isLabel).sort().map(Text => ({ Text }));
      return [...labels, ...counters(policy).filter(c => !isLabel(c.Text))].map(({ Text, Line }, order) => {
        const counts = byText.get(Text);
        return {
          Text, Line, order, counts, key: keyOf(Line, Text), label: Text === 'default' ? `default ${policy.Default}` : Text,
          Packets: sum(counts, c => c.Packets), Bytes: sum(counts, c => c.Bytes), note: meanings.get(Text),
        };
      }).filter(r => !r.note || r.Packets > 0);
    });
  }

  // problems are the rows of all kinds that need attention. Services that fail alike on several hosts share one.
  get problems() {
    return this.#list('problems', () => ['host', 'link', 'network', 'service', 'client'].flatMap(kind => {
      const ill = this[kind + 's'].filter(row => row.level <= WARN);
      return [...group(ill, row => (kind === 'service' ? keyOf(row.label, row.state, row.note) : row.key))].map(([key, rows]) => {
        const [row] = rows.sort((a, b) => byLabel(a.host, b.host));
        return { kind, row, rows, key: kind + key, level: row.level, state: row.state, note: row.note };
      });
    }));
  }
}
