// format.js turns numbers, times and states into text.

import { h } from './dom.js';
import { href } from './route.js';

// The levels of a state, in the order in which tables list them.
export const [BAD, WARN, IDLE, OK] = [0, 1, 2, 3];
export const levelClass = ['bad', 'warn', 'idle', 'ok'];

const digits = value => String(Number(value.toPrecision(3)));

function scaled(value, units) {
  let i = 0;
  for (; value >= 999.5 && i < units.length - 1; i++) value /= 1000;
  return `${digits(value)} ${units[i]}`;
}

export const rate = bits => scaled(bits, ['bit/s', 'kbit/s', 'Mbit/s', 'Gbit/s', 'Tbit/s']);
export const bytes = n => scaled(n, ['B', 'kB', 'MB', 'GB', 'TB', 'PB']);
export const millis = ms => `${ms < 1 ? ms.toFixed(2) : digits(ms)} ms`;
export const percent = share => `${Number(share.toFixed(1))} %`;
export const number = n => n.toLocaleString('en');
export const count = (n, noun) => `${number(n)} ${noun}${n === 1 ? '' : 's'}`;
export const time = text => text && new Date(text).toLocaleString();

// moment returns the time of day for a time of today, and otherwise the date.
export function moment(text) {
  const then = new Date(text);
  return then.toDateString() === new Date().toDateString() ? then.toLocaleTimeString() : then.toLocaleDateString();
}

export const alphabetically = new Intl.Collator('en', { numeric: true }).compare;
export const byLabel = (a, b) => alphabetically(a.label, b.label);

export const link = (text, ...path) => h('a', { href: href(...path) }, text);
export const quiet = text => h('span', { class: 'quiet' }, text);
export const lines = list => list?.map(item => h('div', null, item));

// badge shows a row's state as a word with a mark, whose shape and colour both tell the level.
export const badge = row => h('span', { class: `badge ${levelClass[row.level]}` }, row.state);
