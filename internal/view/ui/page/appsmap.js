// appsmap.js draws services on a ring, or on a phone in a column, and their connections as arrows.

import { h, visible } from './dom.js';
import { along, between, clip, narrow, pathOf, seat } from './drawing.js';
import { splitService, verdicts } from './flows.js';
import { OK, alphabetically, count, levelClass, number } from './format.js';
import { group, keyOf, sum } from './model.js';
import { href } from './route.js';

const card = { width: 148, height: 46 };
const maxCaptions = 40;
const maxArrows = 200;
const centre = { x: 590, y: 262 };

// angles are those of the seats in degrees, in an order that spreads any number of services.
const angles = [180, 0, 240, 60, 300, 120, 200, 20, 140, 320, 260, 80, 160, 340, 220, 40, 280, 100];

const moved = (p, x, y) => ({ x: p.x + x, y: p.y + y });

// rim returns where the line from a node to a point leaves the node's card.
const rim = (node, p) => between(node, p, Math.min((card.width / 2 + 4) / Math.abs(p.x - node.x), (card.height / 2 + 4) / Math.abs(p.y - node.y)));

// roomOf returns the box of a node's card, with a margin for arrowheads.
const roomOf = ({ x, y }) => ({ x, y, width: card.width + 24, height: card.height + 20 });
const trackOf = points => Array.from({ length: 48 }, (_, i) => along(points, i / 47));
// overlap reports whether a box overlaps another or a point. The position of a box is its middle.
const overlap = (p, { x, y, width = 0, height = 0 }) => 2 * Math.abs(p.x - x) < p.width + width && 2 * Math.abs(p.y - y) < p.height + height;

// loops returns the possible arrows from a node to itself, those outside of the ring first.
function loops(a, lane) {
  const directions = [a.x < centre.x ? Math.PI : 0, a.y < centre.y ? -Math.PI / 2 : Math.PI / 2, Math.atan2(centre.y - a.y, centre.x - a.x)];
  return directions.map(direction => {
    const base = rim(a, moved(a, Math.cos(direction), Math.sin(direction))), reach = 95 + 55 * lane;
    const [p, q] = [direction - 0.4, direction + 0.4].map(angle => moved(base, reach * Math.cos(angle), reach * Math.sin(angle)));
    return [rim(a, p), p, q, rim(a, q)];
  });
}

// arcs returns the possible arrows between two nodes, each bent further towards the centre. An arrow between close nodes is never straight,
// because it needs room for a caption.
function arcs(a, b, lane) {
  const [first, second] = a.seat < b.seat ? [a, b] : [b, a];
  const distance = Math.hypot(a.x - b.x, a.y - b.y);
  const normal = { x: (first.y - second.y) / distance, y: (second.x - first.x) / distance };
  const inward = (centre.x - first.x) * normal.x + (centre.y - first.y) * normal.y < -1 ? -1 : 1;
  return (distance < 220 ? [130] : [0, 50, 100]).map(depth => {
    const bend = inward * (depth + 42 * lane);
    const [p, q] = [0.3, 0.7].map(t => moved(between(a, b, t), bend * normal.x, bend * normal.y));
    return [rim(a, p), p, q, rim(b, q)];
  });
}

// A layout places seats. curve returns the four points of an arrow. Each arrow between the same two nodes has its own lane, from 0 up.
// With more than calmArrows, allowed arrows are faint and have no caption.
const ring = {
  width: 2 * centre.x,
  calmArrows: 20,
  place: i => moved(centre, 490 * Math.cos(angles[i] * Math.PI / 180), 226 * Math.sin(angles[i] * Math.PI / 180)),
  curve(a, b, lane, nodes) {
    const shapes = n => (a === b ? loops(a, n) : arcs(a, b, n));
    const frame = { ...centre, width: 2 * centre.x - 80, height: 2 * centre.y - 40 };
    const cards = nodes.filter(node => node !== a && node !== b).map(roomOf);
    const clear = points => trackOf(points).every(p => overlap(frame, p) && !cards.some(box => overlap(box, p)));
    return shapes(lane).at(shapes(0).findIndex(clear)); // the last if none is clear
  },
};
const column = {
  width: 350,
  calmArrows: 5,
  place: i => ({ x: 266, y: 40 + 72 * i }),
  curve(a, b, lane) {
    const edge = a.x - card.width / 2 - 4, out = edge - Math.min(240, 205 - 145 * 0.72 ** Math.abs(a.seat - b.seat) + 30 * lane);
    const from = a.y + 12, to = b.y - 12 + 9 * lane;
    return [{ x: edge, y: from }, { x: out, y: from }, { x: out, y: to }, { x: edge, y: to }];
  },
};

// linesOf returns the two lines of a card. A project of Compose goes to the second.
function linesOf({ kind, label, containers }) {
  if (kind !== 'container') return [label, kind === 'address' ? 'no container' : kind];
  const { project, name } = splitService(label);
  const live = sum(containers, c => c.host.known);
  const size = !containers.length ? 'no container here' : live < containers.length ? `${number(live)} of ${number(containers.length)} up` : count(live, 'container');
  return [name, project ? `${size} · ${project}` : size];
}

function drawNode(node) {
  const [upper, lower] = linesOf(node);
  const lost = node.containers.length > 0 && node.containers.every(c => !c.host.known);
  const style = ['node', node.chosen && 'centre', node.faint && 'faint', lost && 'lost'].filter(Boolean).join(' ');
  return h('g', { key: node.name, class: style, transform: `translate(${node.x - card.width / 2} ${node.y - card.height / 2})` },
    h('a', { href: node.href },
      h('title', null, node.label),
      h('rect', { ...card, rx: node.kind === 'container' ? 8 : card.height / 2 }),
      h('svg', card, // cuts off wide letters
        h('text', { class: 'label', x: '50%', y: 20 }, clip(visible(upper), 16)), h('text', { class: 'rest', x: '50%', y: 36 }, clip(visible(lower), 22)))));
}

// arrowsOf returns one arrow for each direction between two placed nodes and each verdict, denied ones first.
function arrowsOf(connections, placed, layout) {
  const lanes = new Map();
  const shown = connections.filter(c => placed.has(c.from.name) && placed.has(c.to.name));
  return [...group(shown, c => keyOf(c.from.name, c.to.name, c.state))].map(([key, own]) => {
    const [{ from, to, level, state }] = own;
    const a = placed.get(from.name), b = placed.get(to.name), pair = String([a.seat, b.seat].sort());
    const lane = lanes.get(pair) ?? 0;
    lanes.set(pair, lane + 1);
    const all = [...new Set(own.map(c => c.port))].sort(alphabetically);
    const ports = all.length > 2 ? `${all[0]} and ${number(all.length - 1)} more` : all.join(', ');
    return {
      key, level, state, ports, points: layout.curve(a, b, lane, [...placed.values()]), title: `${a.label} → ${b.label}: ${ports}, ${state}`,
      href: href('policy', ...new Set(own.map(c => c.Rule).filter(Boolean))),
    };
  }).sort((p, q) => p.level - q.level);
}

function drawArrow({ key, level, points, title, href, faint }) {
  const d = pathOf(points), [, , before, tip] = points;
  const degrees = Math.atan2(tip.y - before.y, tip.x - before.x) * 180 / Math.PI;
  return h('a', { key, href, class: `arrow ${levelClass[level]}${faint ? ' faint' : ''}`, tabindex: faint && -1 },
    h('title', null, title), h('path', { class: 'target', d }), h('path', { d }),
    h('polygon', { points: '2,0 -10,-5 -10,5', transform: `translate(${tip.x} ${tip.y}) rotate(${degrees})` }));
}

// drawCaptions puts a caption on each arrow that has room for one. It prefers the place that the fewest other arrows cross, and never
// writes "allowed" on a denial.
function drawCaptions(arrows, nodes) {
  const taken = nodes.map(roomOf);
  const tracks = arrows.map(({ points }) => trackOf(points));
  return arrows.map(({ key, level, state, ports, points, href, title }) => {
    const width = 6.4 * Math.max(ports.length, state.length) + 12, height = 32;
    const [at] = [0.5, 0.42, 0.58, 0.34, 0.66, 0.26, 0.74, 0.18, 0.82]
      .map(t => ({ ...along(points, t), width, height }))
      .map(p => ({ ...p, x: Math.max(p.x, width / 2 + 2) }))
      .filter(p => !taken.some(q => overlap(p, q)))
      .map(p => ({ ...p, crossings: sum(tracks, track => track.some(q => overlap(p, q))) }))
      .filter(p => level !== OK || !tracks.some((track, i) => arrows[i].level !== OK && track.some(q => overlap(p, q))))
      .sort((p, q) => p.crossings - q.crossings);
    if (!at) return null;
    taken.push(at);
    return h('a', { key, href, tabindex: -1, class: `caption ${levelClass[level]}`, transform: `translate(${at.x} ${at.y})` },
      h('title', null, title), h('rect', { x: -width / 2, y: -height / 2, width, height, rx: 6 }),
      h('text', { y: -2 }, ports), h('text', { y: 11, class: 'verdict' }, state));
  });
}

const legend = h('ul', { class: 'legend' }, [...verdicts.values()].map(({ level, state }) =>
  h('li', null, h('svg', { width: 32, height: 8, class: `arrow ${levelClass[level]}`, 'aria-hidden': 'true' }, h('path', { d: 'M2 4H30' })), state)));

// drawApps returns the picture of nodes and of the connections between them. Nodes keep their seats in pictures with the same id.
export function drawApps(id, nodes, connections) {
  const layout = narrow.matches ? column : ring;
  const seated = seat(id, angles.length, nodes).flatMap((node, i) => (node ? { ...node, seat: i, ...layout.place(i) } : []));
  const all = arrowsOf(connections, new Map(seated.map(node => [node.name, node])), layout);
  const crowded = all.length > layout.calmArrows;
  const arrows = all.slice(0, maxArrows).map(arrow => ({ ...arrow, faint: crowded && arrow.level === OK }));
  const height = layout === ring ? 2 * centre.y : seated.at(-1)?.y + 40;
  const omitted = [[nodes.length - seated.length, 'service'], [all.length - arrows.length, 'arrow']].filter(([n]) => n > 0).map(part => count(...part));
  return h('figure', { class: 'card' },
    seated.length === 0 ? h('p', { class: 'empty' }, 'There is no container to show.') :
      h('svg', { id: 'map', class: 'apps', viewBox: `0 0 ${layout.width} ${height}`, role: 'group', 'aria-label': 'Applications; the table below lists their connections' },
        h('g', null, seated.map(drawNode)), h('g', null, arrows.toReversed().map(drawArrow)),
        h('g', { 'aria-hidden': 'true' }, drawCaptions(arrows.filter(arrow => !arrow.faint).slice(0, maxCaptions), seated))),
    h('figcaption', null, legend,
      h('p', null, 'An arrow starts at the service that connects. Choose an arrow to see its rule, or a service to see only its connections.',
        crowded && ' Allowed connections are faint.', omitted.length > 0 && ` The map leaves out ${omitted.join(' and ')}; search to choose others.`)));
}
