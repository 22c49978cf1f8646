// map.js draws the hosts of one network, or one host's neighbours. A host keeps its seat while others come and go.

import * as kinds from './columns.js';
import { h } from './dom.js';
import { along, between, clip, heading, largest, narrow, options, pathOf, seat } from './drawing.js';
import { WARN, byLabel, count, levelClass, millis, moment, number, rate } from './format.js';
import { group, traffic } from './model.js';
import { href } from './route.js';
import { search, table } from './table.js';

const card = { width: 212, height: 104, rows: 3 };
const calmLines = 15; // all pairs of six hosts
const busy = l => traffic(l) >= 10e3; // more than heartbeats

// ring has the seats around the centre, in an order that spreads any number of hosts evenly.
const ring = [
  [0, -250], [-430, 120], [430, 120], [0, 250], [-430, -120], [430, -120],
  [-235, -240], [235, 240], [235, -240], [-235, 240], [-465, 0], [465, 0],
];

const centre = { x: 590, y: 324 };

// A layout places seats, of which -1 is the centre. curve returns the four points of the cubic Bézier curve between two nodes.
// tight says that a seat after the first six is taken, so that a straight line could pass under a card.
const wide = {
  width: 2 * centre.x,
  place: seat => ({ x: centre.x + (ring[seat]?.[0] ?? 0), y: centre.y + (ring[seat]?.[1] ?? 0) }),
  curve(a, b, tight) {
    const distance = Math.hypot(a.x - b.x, a.y - b.y);
    const pull = a.seat < 0 || !tight ? 0 : distance < 460 ? 0.5 : b.seat >= 6 ? 0.35 : 0; // towards the centre
    return [a, between(between(a, b, 1 / 3), centre, pull), between(between(a, b, 2 / 3), centre, pull), b];
  },
};
const column = {
  width: 340,
  place: (seat, centred) => ({ x: 222, y: 66 + (seat + centred) * 118 }),
  curve(a, b) {
    const edge = a.x - card.width / 2, out = edge - 140 * (1 - 0.65 ** (b.seat - a.seat));
    return [{ x: edge, y: a.y }, { x: out, y: a.y }, { x: out, y: b.y }, { x: edge, y: b.y }];
  },
};

function drawNode({ name, label, host, containers, x, y, seat }) {
  const room = card.rows - Boolean(host?.Since);
  const shown = containers.toSorted(byLabel).slice(0, containers.length > room ? room - 1 : room);
  const rest = containers.length - shown.length;
  const style = `node${seat < 0 ? ' centre' : ''}${host?.Down ? ' lost' : ''}`;
  const row = i => 52 + 19 * i;
  return h('g', { key: name, class: style, transform: `translate(${x - card.width / 2} ${y - card.height / 2})` },
    h('a', { href: host && href('host', name) },
      h('title', null, label),
      h('rect', { width: card.width, height: card.height, rx: 10 }),
      h('text', { class: 'label', x: 14, y: 26 }, clip(label, 14)),
      h('text', { class: `word ${levelClass[host?.level ?? 0]}`, x: card.width - 14, y: 26 }, host?.state ?? 'absent')),
    shown.map((c, i) => h('a', { key: c.key, href: href('container', name, c.ID) },
      h('title', null, c.label),
      h('text', { class: 'member', x: 14, y: row(i) }, clip(c.label, 14)),
      h('text', { class: 'word', x: card.width - 14, y: row(i) }, traffic(c) > 0 && rate(traffic(c))))),
    h('text', { class: 'rest', x: 14, y: row(shown.length) }, rest > 0 ? `and ${number(rest)} more` : host?.known && !shown.length && 'no containers'),
    host?.Since && h('text', { class: 'word bad', x: card.width - 14, y: row(room) }, `since ${moment(host.Since)}`));
}

const lineClass = l => (l.down ? 'down' : l.Path === 'kernel' || l.Path === 'direct' ? l.Path : 'detour');

// words returns the two lines of a link's caption.
function words(l) {
  if (lineClass(l) === 'down') return [l.state, ''];
  return [[l.Path, l.level <= WARN && l.state].filter(Boolean).join(', '), [l.RTT && millis(l.RTT), busy(l) && rate(traffic(l))].filter(Boolean).join(' · ')];
}

function drawLine({ l, a, b, key, points, faint }) {
  const d = pathOf(points);
  return h('a', { key, class: `line ${lineClass(l)}${faint ? ' faint' : ''}`, href: href(...kinds.linkPath(l)), tabindex: -1 }, // keys use the table
    h('title', null, [`${a.label} – ${b.label}`, ...words(l), l.note].filter(Boolean).join('; ')),
    h('path', { class: 'target', d }),
    h('path', { d, 'stroke-width': Math.max(1.5, Math.round(Math.log10(traffic(l) + 1)) - 3) }));
}

// drawCaptions puts a caption on each line that has room for one, problems first.
function drawCaptions(lines) {
  const taken = [];
  const free = p => taken.every(q => Math.abs(p.x - q.x) > 130 || Math.abs(p.y - q.y) > 40);
  return lines.filter(line => !line.faint).sort((p, q) => p.l.level - q.l.level).map(({ l, key, points }) => {
    const at = [0.5, 0.36, 0.64].map(t => along(points, t)).find(free);
    if (!at) return null;
    taken.push(at);
    const [upper, lower] = words(l);
    const width = 6.2 * Math.max(upper.length, lower.length) + 14;
    return h('g', { key, class: `caption ${levelClass[l.level]}`, transform: `translate(${at.x} ${at.y})` },
      h('rect', { x: -width / 2, y: -18, width, height: lower ? 38 : 22, rx: 8 }), h('text', { y: -3 }, upper), h('text', { y: 13, class: 'rest' }, lower));
  });
}

const legend = h('ul', { class: 'legend' },
  [['kernel', 'through the kernel'], ['direct', 'direct UDP'], ['detour', 'relayed or TCP'], ['down', 'down']].map(([style, text]) =>
    h('li', null, h('svg', { width: 32, height: 8, class: `line ${style}`, 'aria-hidden': 'true' }, h('path', { d: 'M2 4H30', 'stroke-width': 2.5 })), text)));

// draw returns the picture of nodes around an optional middle one, and the links between the nodes that it shows.
function draw(id, middle, nodes, links) {
  const layout = narrow.matches ? column : wide;
  const placed = new Map();
  [middle, ...seat(id, ring.length, nodes)].forEach((node, i) => node && placed.set(node.name, { ...node, seat: i - 1, ...layout.place(i - 1, Boolean(middle)) }));
  const shown = links.filter(l => placed.has(l.host.Name) && placed.has(l.Peer ?? l.Address));
  const tight = [...placed.values()].some(node => node.seat >= 6);
  const lines = shown.map(l => {
    const [a, b] = [placed.get(l.host.Name), placed.get(l.Peer ?? l.Address)].sort((p, q) => p.seat - q.seat);
    return { l, a, b, key: `${a.name} ${b.name}`, points: layout.curve(a, b, tight) };
  }).sort((p, q) => p.a.seat - q.a.seat || p.b.seat - q.b.seat);
  const crowded = lines.length > calmLines;
  lines.forEach(line => { line.faint = crowded && line.l.level > WARN && !busy(line.l); });
  const height = Math.max(0, ...[...placed.values()].map(node => node.y)) + card.height / 2 + 22;
  const hidden = nodes.length + Boolean(middle) - placed.size;
  const figure = h('figure', { class: 'card' },
    placed.size === 0 ? h('p', { class: 'empty' }, 'There is no host to show.') :
      h('svg', { id: 'map', viewBox: `0 0 ${layout.width} ${height}`, role: 'group', 'aria-label': 'Map; the table below lists its links' },
        h('g', { 'aria-hidden': 'true' }, h('g', null, lines.map(drawLine)), h('g', null, layout === wide && drawCaptions(lines))),
        h('g', null, [...placed.values()].map(drawNode))),
    h('figcaption', null, legend,
      h('p', null, 'A line is the path between two hosts, for all their networks. A thicker line carries more traffic.',
        crowded && ' Idle lines are faint.', hidden > 0 && ` The map leaves out ${count(hidden, 'host')}; search to choose others.`)));
  return [figure, shown];
}

function ofHost(model, route, name) {
  const host = model.host(name);
  if (!host) return undefined;
  const links = model.linksOf(host);
  const neighbours = search(kinds.links, links, route.words).map(l => {
    const peer = l.host === host ? l.far : l.host;
    return {
      name: peer?.Name ?? l.Peer ?? l.Address, label: (peer ?? l).label, host: peer, containers: peer?.containers ?? [],
      urgency: Number(l.level <= WARN || l.down), traffic: traffic(l),
    };
  });
  return [`Neighbours of ${host.label}`, draw(`host ${name} ${route.words}`, { name, label: host.label, host, containers: host.containers }, neighbours, links)];
}

function ofNetwork(model, route, name) {
  const network = model.networks.find(n => n.Name === name);
  if (!network) return undefined;
  const members = model.hosts.length <= ring.length || network === model.networks[0] ? model.hosts : // every host is in the default network
    model.hosts.filter(host => host.Down || network.hosts.includes(host));
  const troubled = new Set(model.problems.filter(p => p.kind === 'link').flatMap(({ row }) => [row.host.Name, row.Peer]));
  const byHost = group(network.containers, c => c.host);
  const nodes = members.flatMap(host => {
    const all = byHost.get(host) ?? [];
    const named = search(kinds.hosts, [host], route.words).length > 0;
    const containers = named ? all : search(kinds.containers, all, route.words);
    const urgency = host.level <= WARN ? 2 : Number(troubled.has(host.Name));
    return named || containers.length ? { name: host.Name, label: host.label, host, containers, urgency, traffic: traffic(host) } : [];
  });
  return [`Network ${name}`, draw(`network ${name} ${route.words}`, undefined, nodes, model.links)];
}

export function map(model, route, kind = 'network', name = largest(model, model.networks)) {
  const drawn = (kind === 'host' ? ofHost : ofNetwork)(model, route, name);
  if (!drawn) return undefined;
  const [title, [figure, links]] = drawn;
  return {
    title,
    content: [
      heading(title, ['map', kind, name], options('Network', model.networks, 'map', 'network'), options('Neighbours of', model.hosts, 'map', 'host')),
      figure, table(kinds.links, links, { ...route, words: [] }),
    ],
  };
}
