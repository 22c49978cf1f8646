// details.js has the views of one host, container, link, network, client, service, name or rule. Each returns nothing if that is gone.

import * as kinds from './columns.js';
import { h } from './dom.js';
import { BAD, IDLE, OK, WARN, badge, bytes, levelClass, lines, link, millis, number, percent, rate, time } from './format.js';
import { endState } from './links.js';
import { table } from './table.js';
import { facts } from './views.js';

// detail returns a view with a heading. tab is the list that it belongs to.
function detail(tab, noun, row, ...content) {
  return {
    tab, title: row.label,
    content: [
      h('div', { class: 'title' }, h('span', { class: 'quiet' }, noun), h('h1', null, row.label), row.state && badge(row)),
      noteOf(row), content,
    ],
  };
}

const noteOf = row => row.note && h('p', { class: `notice ${levelClass[row.level <= WARN ? row.level : IDLE]}` }, row.note);
const rates = ({ Rate }) => ({ Sent: rate(Rate.Sent), Received: rate(Rate.Received) });

function host(model, route, name) {
  const it = model.host(name) ?? model.hosts.find(other => other.label === name);
  const own = (kind, rows) => table(kind, rows, route, { without: ['host'] });
  return it && detail('hosts', it === model.self ? 'This host' : 'Host', it,
    facts({
      Name: it.Name, Version: it.Version, 'Down since': it.Down && (time(it.Since) ?? 'unknown'),
      'Runs as': it.known && (it.Rootless ? 'a user' : 'root'), Ephemeral: it.Ephemeral && 'yes', Addresses: lines(it.Addresses),
      ...it.known && rates(it), Map: link('Neighbours', 'map', 'host', it.Name),
    }),
    it.known ? own(kinds.links, model.linksOf(it)) : table(kinds.links, model.linksOf(it), route),
    own(kinds.containers, it.containers), own(kinds.clients, model.clients.filter(c => c.host === it)),
    own(kinds.services, it.services), own(kinds.names, it.names));
}

// has reports whether a target's address, which may have a port, is one of a container's.
const has = (c, address) => c.Addresses?.some(prefix => prefix.split('/')[0] === address.replace(/^\[(.*)\]:\d+$|^([^:]*):\d+$/, '$1$2'));

function container(model, route, hostName, id) {
  const it = model.host(hostName)?.containers.find(c => c.ID === id);
  return it && detail('containers', 'Container', it,
    facts({ Host: kinds.hostLink(it.host), ID: it.ID, ...it.host.known && rates(it) }),
    table(kinds.interfaces, it.interfaces, route),
    table(kinds.names, it.host.names.filter(n => n.Owner === id), route, { without: ['host', 'container'] }),
    table(kinds.services, model.services.filter(s => s.targets.some(t => has(it, t.Address))), route));
}

function bothWays(model, route, from, to) {
  const find = (a, b) => [...model.host(a)?.ends.values() ?? []].find(l => (l.Peer ?? l.Address) === b || l.Attempts?.some(at => at.Address === b));
  const ways = [find(from, to), find(to, from)].filter(Boolean).map(l => ({ ...l, ...endState(l, model.host(l.Peer)) }));
  const attempts = ways.flatMap(({ host, Attempts = [] }) => Attempts.map(a => ({ ...a, host, key: `${host.Name} ${a.Address}`, note: a.Error })));
  return ways.length > 0 && detail('links', 'Link', { label: `${ways[0].host.label} – ${ways[0].label}` },
    ways.map(l => h('section', { key: l.host.Name },
      h('h2', null, 'As ', kinds.hostLink(l.host), ' sees it'), noteOf(l),
      facts({
        State: badge(l), Path: kinds.pathText(l), Address: l.Address, Encryption: l.Encryption, MTU: l.MTU,
        'Round trip': l.RTT && millis(l.RTT), ...l.State === 'established' && { Loss: percent(l.Loss ?? 0), ...rates(l) },
      }))),
    table(kinds.attempts, attempts, route));
}

function network(model, route, name) {
  const it = model.networks.find(n => n.Name === name);
  return it && detail('networks', 'Network', it,
    facts({ Subnets: lines(it.Subnets), Hosts: number(it.hosts.length), ...rates(it), Map: link('Hosts and links', 'map', 'network', name) }),
    table(kinds.containers, it.containers, route, { without: ['network'], empty: 'No container is in this network.' }));
}

function client(model, route, name) {
  const it = model.clients.find(c => c.Name === name);
  return it && detail('clients', 'Client', it, facts({
    Host: kinds.hostLink(it.host), Addresses: lines(it.Addresses), Routes: lines(it.Routes), Endpoint: it.Endpoint,
    'Last handshake': time(it.LastHandshake), Expires: time(it.Expires), Exit: it.Exit && 'through its host', ...rates(it),
    'Sent in all': bytes(it.Received), 'Received in all': bytes(it.Sent), // the totals are the host's view
    'Public key': it.PublicKey,
  }));
}

function service(model, route, hostName, kind, proto, at) {
  const it = model.host(hostName)?.services.find(s => s.Kind === kind && s.Proto === proto && s.At === at);
  return it && detail('services', 'Service', it,
    facts({ Host: kinds.hostLink(it.host), Kind: kind === 'export' ? 'export: leads into the network' : 'import: leads out of the network' }),
    table(kinds.targets, it.targets.map(t => ({
      ...t, key: `${t.Target} ${t.Address}`, state: t.State, note: t.Reason, level: { up: OK, down: t.Spare ? IDLE : BAD }[t.State] ?? IDLE,
      container: model.containers.find(c => has(c, t.Address)),
    })), route));
}

function name(model, route, label) {
  const rows = model.names.filter(n => n.Name === label);
  return rows.length > 0 && detail('names', 'Name', { label }, table(kinds.names, rows, route, { title: 'Addresses', without: ['name'] }));
}

function rule(model, route, text) {
  const it = model.rules.find(r => r.Text === text);
  return it && detail('policy', 'Rule', it,
    facts({ Line: it.Line, 'Packets on all hosts': number(it.Packets), 'Bytes on all hosts': bytes(it.Bytes) }), table(kinds.counts, it.counts, route));
}

export const details = { host, container, link: bothWays, network, client, service, name, rule };
