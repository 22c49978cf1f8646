// apps.js is the view of applications. It chooses the services and connections that appsmap.js draws.

import { drawApps } from './appsmap.js';
import * as kinds from './columns.js';
import { h } from './dom.js';
import { heading, largest, options } from './drawing.js';
import { flows, serviceOf, splitService } from './flows.js';
import { BAD, WARN, count, link } from './format.js';
import { group, keyOf, sum } from './model.js';
import { href } from './route.js';
import { search, table } from './table.js';
import { auditNotice } from './views.js';

const everywhere = '*';
const maxNotes = 3;

// A scope is a choice of the menu. It has containers, and inside selects its connections. without lists the columns that it does not need.

// projectsOf returns a scope for each project, with the connections from and to its services in all networks. A star ends its name, which
// therefore differs from those of networks.
function projectsOf(model) {
  return [...group(model.containers, c => splitService(c.Service).project)].filter(([label]) => label).map(([label, containers]) => ({
    Name: `${label}*`, label, title: `Project ${label}`, containers,
    inside: c => [c.from, c.to].some(end => end.kind === 'container' && splitService(end.label).project === label),
  }));
}

// networksOf returns a scope for all networks, and one for each.
const networksOf = model => [
  { Name: everywhere, label: 'All networks', title: 'Applications in all networks', containers: model.containers, inside: () => true },
  ...model.networks.map(n => ({ ...n, title: `Applications in ${n.Name}`, inside: c => c.Network === n.Name, without: ['network'] })),
];

// nodesOf returns the services of a scope's containers and the ends of connections, by name. An end outside the scope has its containers too.
function nodesOf(model, scope, containers, connections) {
  const nodes = new Map();
  const node = service => {
    if (!nodes.has(service.name)) {
      nodes.set(service.name, { ...service, href: href('apps', scope, ...service.path), containers: [], labels: new Set(), urgency: 0, traffic: 0 });
    }
    return nodes.get(service.name);
  };
  const serviceOfContainer = c => serviceOf({ Kind: 'container', Service: c.Service ?? c.label });
  containers.forEach(c => node(serviceOfContainer(c)).containers.push(c));
  connections.filter(c => !c.past).forEach(c => [c.from, c.to].forEach(end => node(end).labels.add(end.label)));
  const all = group(model.containers, c => serviceOfContainer(c).name);
  for (const it of nodes.values()) {
    if (it.containers.length === 0) it.containers = all.get(it.name) ?? [];
    if (it.labels.size > 1) it.label = `${it.labels.size} addresses`;
  }
  return nodes;
}

// notices returns what the drawing alone would hide.
function notices(model, denialsElsewhere) {
  const notice = (level, ...text) => h('p', { class: `notice ${level}` }, text);
  const { notes, refused } = flows;
  return [
    refused && notice('bad', 'The daemon refuses to list connections, probably because too many pages are open. The page keeps trying.'),
    denialsElsewhere > 0 && notice('bad', `This view leaves out ${count(denialsElsewhere, 'denied connection')}. `, link('Show all networks.', 'apps', everywhere)),
    auditNotice(model.policy),
    notes.slice(0, maxNotes).map(text => notice('warn', text)),
    notes.length > maxNotes && notice('warn', `“weave flows” prints ${count(notes.length - maxNotes, 'more note')}.`),
  ];
}

// apps returns the view of a scope, by default of the largest project. If service is the path of a node, the view shows only that node's
// connections.
export function apps(model, route, chosen, ...service) {
  const projects = projectsOf(model), networks = networksOf(model);
  const name = chosen || (largest(model, projects) ?? everywhere);
  const scope = [...projects, ...networks].find(it => it.Name === name);
  if (!scope) return undefined;
  const { containers, inside, without } = scope;
  const connections = flows.connections.filter(inside).map(c => ({ ...c, scope: name }));
  const nodes = nodesOf(model, name, containers, connections);

  const focus = service.length > 0 && keyOf(...service);
  const listed = connections.filter(c => !focus || c.from.name === focus || c.to.name === focus);
  const drawn = search(kinds.connections, listed.filter(c => !c.past), route.words);
  for (const c of drawn) {
    for (const node of [nodes.get(c.from.name), nodes.get(c.to.name)]) {
      node.urgency = Math.max(node.urgency, c.level <= WARN ? 2 : 1);
      node.traffic += c.Bytes;
    }
  }
  if (focus || route.words.length) {
    for (const node of nodes.values()) {
      node.chosen = focus ? node.name === focus : route.words.every(word => node.label.toLowerCase().includes(word));
      node.urgency += node.chosen ? 3 : 0;
      node.faint = node.urgency === 0;
      if (node.name === focus) node.href = href('apps', name);
    }
  }

  const title = focus ? `Connections of ${service[1] ?? 'other addresses'}` : scope.title;
  const empty = flows.waiting ? 'Waiting for the hosts.' : 'No connection has been seen since this view was opened.';
  return {
    tab: 'apps', title, showsFlows: true,
    content: [
      heading(title, ['apps', name], options('Project', projects, 'apps'), options('Network', networks, 'apps')),
      drawApps(`apps ${name}`, [...nodes.values()], drawn),
      // Notices stand below the drawing, so that they do not move it.
      h('div', { class: 'notices', role: 'status' }, notices(model, sum(flows.connections, c => !inside(c) && c.level === BAD))),
      table(kinds.connections, listed, route, { empty, without }),
      table(kinds.containers, nodes.get(focus)?.containers ?? [], route),
    ],
  };
}
