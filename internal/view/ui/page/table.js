// table.js searches, sorts and pages rows.
//
// A kind of table has an id, a title, columns, and optionally order, the ids of the columns that sort it by default and break ties, and
// also, which returns more text to search. A column has an id, a title and value(row), by which it is searched. cell(row) and rank(row)
// replace the value for display and for sorting. Numeric columns are not searched, and sort from the largest down at first.
// A row may have a style, which is a class of the style sheet.

import { h } from './dom.js';
import { alphabetically, number } from './format.js';
import { href } from './route.js';

const pageSize = 50;
const searchTexts = new WeakMap();

// search returns the rows that contain all words.
export function search(kind, rows, words) {
  if (!words.length) return rows;
  return rows.filter(row => {
    if (!searchTexts.has(row)) {
      const values = kind.columns.filter(c => !c.numeric).map(c => c.value(row));
      searchTexts.set(row, [values, kind.also?.(row)].flat(3).join('\n').toLowerCase());
    }
    return words.every(word => searchTexts.get(row).includes(word));
  });
}

function compareBy(column, sign) {
  const rank = column.rank ?? column.value;
  return (a, b) => {
    const x = rank(a) ?? '', y = rank(b) ?? '';
    if (x === y) return 0;
    if (x === '' || y === '') return x === '' ? 1 : -1; // what is unknown comes last in both directions
    return sign * (typeof x === 'number' ? x - y : alphabetically(x, y));
  };
}

// first returns the first n rows in order. It sorts few of them, because 300 hosts can have 90,000 links.
function first(rows, n, comparisons) {
  const compare = (a, b) => {
    for (const comparison of comparisons) {
      const order = comparison(a, b);
      if (order) return order;
    }
    return 0;
  };
  let best = [], last;
  for (const row of rows) {
    if (last && compare(row, last) >= 0) continue;
    if (best.push(row) === 2 * n) {
      best = best.sort(compare).slice(0, n);
      last = best[n - 1];
    }
  }
  return best.sort(compare).slice(0, n);
}

// button sets a parameter of the route. It is never disabled, because it would lose the focus.
const button = (text, param, value, off) =>
  h('button', { type: 'button', 'data-param': !off && param, 'data-value': value, 'aria-disabled': off && 'true' }, text);

function heading(kind, column, sorted, descending) {
  const next = column === sorted ? !descending : column.numeric;
  return h('th', { key: column.id, scope: 'col', class: classOf(column), 'aria-sort': column === sorted && (descending ? 'descending' : 'ascending') },
    button(column.title, kind.id, (next ? '-' : '') + column.id));
}

const classOf = column => (column.numeric ? `${column.id} numeric` : column.id);

// table returns a section with a page of the rows. Options: title; without, the ids of columns to leave out; preview, a number of rows
// after which a link leads to the rest; empty, a text to show if there are no rows, in place of nothing.
export function table(kind, all, route, { title = kind.title, without = [], preview, empty } = {}) {
  const rows = search(kind, all, route.words);
  if (!rows.length && !empty) return null;
  const head = h('h2', null, title, ' ', h('span', { class: 'count' }, rows.length < all.length && `${number(rows.length)} of `, number(all.length)));
  if (!rows.length) return h('section', { key: kind.id, id: kind.id }, head, h('p', { class: 'card empty' }, all.length ? 'Nothing matches the search.' : empty));

  const byID = id => kind.columns.find(c => c.id === id);
  const wish = route.params.get(kind.id) ?? '';
  const chosen = byID(wish.replace(/^-/, ''));
  const order = (kind.order ?? [kind.columns[0].id]).map(byID);
  const sorted = chosen ?? order[0], descending = Boolean(chosen) && wish.startsWith('-');
  const size = preview ?? pageSize, pages = Math.ceil(rows.length / size);
  const page = Math.max(1, Math.min(pages, parseInt(route.params.get(`${kind.id}.page`), 10) || 1));
  const shown = first(rows, page * size, [compareBy(sorted, descending ? -1 : 1), ...order.map(c => compareBy(c, 1))]).slice((page - 1) * size);
  const columns = kind.columns.filter(c => !without.includes(c.id) && (!c.optional || all.some(c.value)));

  const query = String(route.params);
  const footer = preview ? h('a', { href: href(kind.id) + (query && '?') + query }, `All ${number(rows.length)} ${title.toLowerCase()}`) : [
    button('Previous', `${kind.id}.page`, page - 1, page === 1),
    h('span', null, `Page ${number(page)} of ${number(pages)}`),
    button('Next', `${kind.id}.page`, page + 1, page === pages),
  ];
  return h('section', { key: kind.id, id: kind.id }, head,
    h('div', { class: 'card' },
      h('table', { 'aria-label': title },
        h('thead', null, h('tr', null, columns.map(c => heading(kind, c, sorted, descending)))),
        h('tbody', null, shown.map(row => h('tr', { key: row.key, class: row.style },
          columns.map(c => h('td', { key: c.id, class: classOf(c), 'data-title': c.title }, (c.cell ?? c.value)(row))))))),
      pages > 1 && h('footer', null, footer)));
}
