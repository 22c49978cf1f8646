// columns.js defines the kinds of tables; table.js explains their fields.

import { h } from './dom.js';
import { OK, badge, bytes, count, lines, link, millis, moment, number, percent, quiet, rate } from './format.js';

export const hostLink = host => host && link(host.label, 'host', host.Name);
export const containerLink = c => link(c.label, 'container', c.host.Name, c.ID);
export const networkLink = name => link(name, 'network', name);
const peerLink = l => (l.Peer ? link(l.label, 'host', l.Peer) : l.label);
const serviceLink = s => link(s.label, 'service', s.host.Name, s.Kind, s.Proto, s.At);
const clientLink = c => link(c.label, 'client', c.Name);
export const linkPath = l => ['link', l.host.Name, l.Peer ?? l.Address];

// nickname returns the nickname in a text of the form name(nickname).
export const nickname = text => text.replace(/^[0-9a-f:]{17}\((.+)\)$/s, '$1');
export const pathText = l => (l.Via ? `${l.Path} via ${l.Relay}` : l.Path);

const text = (id, title, value, cell) => ({ id, title, value, cell });

// numeric returns a column whose zeros are faint. value returns undefined for what is not known.
const numeric = (id, title, value, format = number) => ({
  id, title, value, numeric: true,
  cell: row => (value(row) === undefined ? null : value(row) ? format(value(row)) : quiet(format(0))),
});

const state = { ...text('state', 'State', row => row.state, badge), rank: row => row.level };
// health returns a column for the state of a row's container. It appears only if some container has one.
const health = of => ({
  ...text('health', 'Health', row => of(row)?.state, row => of(row)?.state && badge(of(row))), rank: row => of(row)?.level ?? OK, optional: true,
});
const noteCell = row => (row.note && row.level === OK ? h('div', { class: 'brief', title: row.note }, row.note) : row.note);
const note = title => ({ ...text('note', title, row => row.note, noteCell), optional: true });
const name = (title, cell) => text('name', title, row => row.label, cell);
const host = text('host', 'Host', row => row.host?.label, row => hostLink(row.host));
const network = text('network', 'Network', row => row.Network, row => row.Network && networkLink(row.Network));
const list = (id, title, items) => text(id, title, row => items(row)?.join(' '), row => lines(items(row)));
const addresses = list('address', 'Addresses', row => row.Addresses);
const rates = (known = () => true) => [
  numeric('sent', 'Sent', row => (known(row) ? row.Rate.Sent : undefined), rate),
  numeric('received', 'Received', row => (known(row) ? row.Rate.Received : undefined), rate),
];
const counters = [numeric('packets', 'Packets', row => row.Packets), numeric('bytes', 'Bytes', row => row.Bytes, bytes)];
const established = l => l.State === 'established' && !l.far?.Down;

export const hosts = {
  id: 'hosts', title: 'Hosts', order: ['state', 'name'], also: it => [it.Name, it.Addresses],
  columns: [
    name('Host', hostLink), state,
    text('version', 'Version', it => it.Version && it.Version + (it.Rootless ? ', rootless' : '')),
    numeric('containers', 'Containers', it => (it.known ? it.containers.length : undefined)),
    numeric('links', 'Links', it => (it.known ? it.ends.size : undefined)),
    ...rates(it => it.known), note('Problem'),
  ],
};

export const containers = {
  id: 'containers', title: 'Containers', order: ['network', 'name', 'host'], also: c => [c.ID, c.Service, c.interfaces.map(i => i.MAC)],
  columns: [
    name('Container', containerLink), health(c => c),
    text('network', 'Network', c => c.networks.join(' '), c => lines(c.networks.map(networkLink))), host, addresses,
    { ...text('names', 'Names', c => c.names.join(' '), c => lines(c.names.map(n => link(n, 'name', n)))), optional: true }, ...rates(c => c.host.known),
  ],
};

export const interfaces = {
  id: 'interfaces', title: 'Interfaces',
  columns: [network, addresses, text('mac', 'MAC', c => c.MAC), ...rates(c => c.host.known)],
};

export const links = {
  id: 'links', title: 'Links', order: ['state', 'host', 'name'], also: l => [l.Peer, l.Address],
  columns: [
    host, name('Peer', peerLink), state,
    text('path', 'Path', pathText, l => link(pathText(l) || 'none', ...linkPath(l))), text('encryption', 'Encryption', l => l.Encryption),
    numeric('rtt', 'Round trip', l => l.RTT, millis), numeric('loss', 'Loss', l => (established(l) ? l.Loss ?? 0 : undefined), percent),
    ...rates(established), note('Reason'),
  ],
};

export const networks = {
  id: 'networks', title: 'Networks', order: ['state', 'name'],
  columns: [
    name('Network', n => networkLink(n.Name)), state, list('address', 'Subnets', n => n.Subnets),
    numeric('hosts', 'Hosts', n => n.hosts.length), numeric('containers', 'Containers', n => n.containers.length), ...rates(), note('Problem'),
  ],
};

export const clients = {
  id: 'clients', title: 'Clients', order: ['state', 'name'], also: c => [c.PublicKey, c.Routes],
  columns: [
    name('Client', clientLink), state, host, addresses, text('endpoint', 'Endpoint', c => c.Endpoint),
    ...rates(c => c.State === 'connected'), note('Problem'),
  ],
};

export const services = {
  id: 'services', title: 'Services', order: ['state', 'name', 'host'], also: s => s.targets.map(t => t.Address),
  columns: [
    name('Service', serviceLink), state, text('kind', 'Kind', s => s.Kind), host,
    list('targets', 'Targets', s => [...new Set(s.targets.map(t => t.Target))]), note('Problem'),
  ],
};

const owner = text('container', 'Container', row => row.container?.label, row => row.container && containerLink(row.container));
const address = text('address', 'Address', row => row.Address);

export const targets = {
  id: 'targets', title: 'Targets', order: ['state', 'name', 'address'],
  columns: [text('name', 'Target', t => t.Target), state, address, owner, note('Problem')],
};

export const attempts = {
  id: 'attempts', title: 'Failed attempts to connect', order: ['host', 'address'], columns: [{ ...host, title: 'From' }, address, note('Error')],
};

export const names = {
  id: 'names', title: 'Names', order: ['name', 'address'],
  columns: [text('name', 'Name', n => n.Name, n => link(n.Name, 'name', n.Name)), address, network, owner, health(n => n.container), host],
};

export const rules = {
  id: 'rules', title: 'Rules and other counters', order: ['line'],
  columns: [{ ...text('line', 'Line', r => r.Line), rank: r => r.order }, name('Rule', r => link(r.label, 'rule', r.Text)), ...counters, note('Meaning')],
};

const end = (id, title, of) => text(id, title, c => of(c).label, c => link(of(c).label, 'apps', c.scope, ...of(c).path));

export const connections = {
  id: 'connections', title: 'Connections', order: ['state', 'name', 'to', 'port'],
  also: c => c.parts.flatMap(f => [f.From, f.To]).map(e => [e.Name, e.Address, e.Host]),
  columns: [
    end('name', 'From', c => c.from), end('to', 'To', c => c.to), text('port', 'Port', c => c.port), state, text('network', 'Network', c => c.Network),
    { ...text('rule', 'Rule', c => c.Rule, c => c.Rule ? link(c.Rule, 'policy', c.Rule) : ''), optional: true },
    numeric('times', 'Count', c => c.Count), numeric('bytes', 'Bytes', c => c.Bytes, bytes), numeric('seen', 'Last seen', c => c.seen, moment),
  ],
};

export const counts = { id: 'counts', title: 'Counters by host', columns: [host, ...counters] };

export const groups = {
  id: 'groups', title: 'Groups',
  columns: [text('name', 'Group', g => g.Name), numeric('size', 'Addresses', g => g.Addresses)],
};

const subject = ({ kind, row }) => (kind === 'link' ? `${row.host.label} – ${row.label}` : row.label);
const subjectLinks = {
  host: hostLink, client: clientLink, network: n => networkLink(n.Name),
  service: (row, rows) => [serviceLink(row), quiet(` on ${rows.length > 3 ? count(rows.length, 'host') : rows.map(s => s.host.label).join(', ')}`)],
  link: row => link(subject({ kind: 'link', row }), ...linkPath(row)),
};

export const problems = {
  id: 'problems', title: 'Problems', order: ['state', 'kind', 'name'],
  columns: [text('name', 'Where', subject, p => subjectLinks[p.kind](p.row, p.rows)), state, text('kind', 'Kind', p => p.kind), note('Problem')],
};
