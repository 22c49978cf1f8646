// main.js draws the page after each update of the survey and each action of the user.

import { apps } from './apps.js';
import { details } from './details.js';
import { h, patch, visible } from './dom.js';
import { narrow } from './drawing.js';
import { flows } from './flows.js';
import { link } from './format.js';
import { map } from './map.js';
import { Model } from './model.js';
import { href, route, setParam } from './route.js';
import { follow } from './stream.js';
import { views } from './views.js';

const [main, tabs, status, notice, search] = ['view', 'tabs', 'status', 'notice', 'search'].map(id => document.getElementById(id));
const allViews = new Map(Object.entries({ ...views, ...details, apps, map }));
const tabTitles = {
  '': 'Overview', apps: 'Applications', map: 'Map', hosts: 'Hosts', containers: 'Containers', links: 'Links', networks: 'Networks',
  clients: 'Clients', services: 'Services', names: 'Names', policy: 'Policy',
};
const states = {
  connecting: { level: 'idle' },
  live: { level: 'ok' },
  paused: { level: 'idle' },
  away: { level: 'bad', text: 'The daemon does not answer. The page keeps trying.' },
  refused: { level: 'bad', text: 'The daemon refuses this page, because too many are open or because "weave ui" now prints another address. The page keeps trying.' },
};
const missing = {
  title: 'Not found',
  content: h('p', { class: 'card empty' }, 'The network has no such thing at present. ', link('Go to the overview.')),
};

let model, version, timer;
let state = 'connecting';
let nextDraw = 0;

function draw() {
  const began = performance.now();
  const at = route();
  const view = model ? allViews.get(at.view)?.(model, at, ...at.args) || missing : { title: 'Connecting' };
  if (view.showsFlows) flows.start(drawSoon);
  else flows.stop();
  const { level, text } = states[state];
  document.title = visible([view.title, model?.self?.label, 'weave'].filter(Boolean).join(' · '));
  document.body.dataset.state = state;
  patch(status, h('span', { class: `badge ${level}` }, state), model?.self && h('span', { class: 'quiet' }, `on ${model.self.label}`));
  patch(notice, text && h('p', { class: 'notice bad' }, text, model && ' What it shows is the last known state.'));
  patch(tabs, Object.entries(tabTitles).map(([id, title]) => h('a', { href: href(id), 'aria-current': id === (view.tab ?? at.view) && 'page' }, title)));
  patch(main, h('div', { key: at.view }, view.content));
  const menu = main.querySelector('select');
  if (menu && menu !== document.activeElement) menu.value = menu.dataset.current;
  // A large network sends many updates. Drawing them takes a tenth of the time, unless that would delay one by more than half a second.
  const now = performance.now();
  nextDraw = now + Math.min(500, Math.max(100, 9 * (now - began)));
}

function drawSoon() {
  timer ??= setTimeout(() => {
    timer = undefined;
    draw();
  }, nextDraw - performance.now());
}

function onUpdate(update, first) {
  if (first) model = new Model();
  model.apply(update);
  version ??= model.self?.Version;
  if ((model.self?.Version ?? version) !== version) location.reload(); // an upgraded daemon has its own page
  drawSoon();
}

function navigate() {
  search.value = route().params.get('q') ?? '';
  draw();
}

function setSearch(text) {
  search.value = text;
  setParam('q', text);
  draw();
}

addEventListener('hashchange', () => {
  navigate();
  if (document.activeElement === document.body) main.focus({ preventScroll: true }); // the link that had the focus is gone
});
narrow.addEventListener('change', draw);
search.addEventListener('input', () => {
  setParam('q', search.value);
  draw();
});
document.addEventListener('keydown', event => {
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  if (event.key === '/' && event.target !== search) {
    event.preventDefault();
    search.focus();
    search.select();
  } else if (event.key === 'Escape' && search.value) {
    setSearch('');
  } else if (event.key === 'Enter' && event.target === search) {
    event.preventDefault();
    main.querySelector('td.name a, .node a[href]')?.focus();
  }
});
main.addEventListener('click', event => {
  const button = event.target.closest('[data-param]');
  if (button) {
    setParam(button.dataset.param, button.dataset.value);
    draw();
  } else if (event.target.closest('a[href]') && !event.ctrlKey && !event.metaKey) {
    setTimeout(() => scrollTo(0, 0)); // after the history has noted the position
  }
});
main.addEventListener('change', event => location.assign(event.target.value));

navigate();
follow('survey/events', onUpdate, next => {
  state = next;
  drawSoon();
});
