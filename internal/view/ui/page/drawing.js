// drawing.js has what the map of hosts and the map of applications share: seats, curves and the heading.

import { h } from './dom.js';
import { byLabel } from './format.js';
import { href } from './route.js';

export const narrow = matchMedia('(max-width: 800px)');

export const between = (a, b, t) => ({ x: a.x + (b.x - a.x) * t, y: a.y + (b.y - a.y) * t });
// along returns a point of a Bézier curve.
export const along = (points, t) => (points.length === 1 ? points[0] : along(points.slice(1).map((p, i) => between(points[i], p, t)), t));
// pathOf returns the path data of a cubic Bézier curve.
export const pathOf = ([start, ...rest]) => `M${start.x} ${start.y}C${rest.map(p => `${p.x} ${p.y}`)}`;

export const clip = (text, length) => ([...text].length > length ? [...text].slice(0, length - 1).join('') + '…' : text);

const seatings = new Map(); // for each map, the name of the node on each seat

// seat updates and returns the seating of a map. A node loses its seat only when it leaves, or to one of higher urgency.
export function seat(id, length, nodes) {
  const byName = new Map(nodes.map(node => [node.name, node]));
  const seats = Array.from({ length }, (_, i) => byName.get(seatings.get(id)?.[i]));
  const standing = nodes.filter(node => !seats.includes(node));
  standing.sort((a, b) => (nodes.length > length && (b.urgency - a.urgency || b.traffic - a.traffic)) || byLabel(a, b));
  for (const node of standing) {
    const urgencies = seats.map(other => other?.urgency ?? -1), lowest = Math.min(...urgencies);
    if (lowest >= node.urgency) break;
    seats[urgencies.indexOf(lowest)] = node;
  }
  seatings.set(id, seats.map(node => node?.name));
  return seats;
}

let opened;
addEventListener('hashchange', () => { opened = undefined; });

// largest returns the name of the row with the most containers. Once all hosts have answered, the choice lasts as long as the view.
export function largest(model, rows) {
  if (rows.some(row => row.Name === opened)) return opened;
  const [first] = rows.toSorted((a, b) => b.containers.length - a.containers.length);
  if (first?.containers.length && model.hosts.every(host => host.known || host.Silent)) opened = first.Name;
  return first?.Name;
}

// options returns a group of the menu's entries. Each leads to path, followed by a row's name.
export const options = (label, rows, ...path) => rows.length > 0 &&
  h('optgroup', { label }, rows.toSorted(byLabel).map(row => h('option', { key: row.Name, value: href(...path, row.Name) }, row.label)));

// heading returns a map's title and its menu, in which the entry that leads to path is chosen.
export const heading = (title, path, ...menu) =>
  h('div', { class: 'title' }, h('h1', null, title), h('select', { 'aria-label': 'What the map shows', 'data-current': href(...path) }, menu));
