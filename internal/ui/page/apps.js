// apps.js is the view of applications. It chooses the services and connections that appsmap.js draws.

import { drawApps } from './appsmap.js';
import * as kinds from './columns.js';
import { h } from './dom.js';
import { heading, options } from './drawing.js';
import { flows, serviceOf } from './flows.js';
import { BAD, WARN, count, link } from './format.js';
import { keyOf, sum } from './model.js';
import { href } from './route.js';
import { search, table } from './table.js';
import { auditNotice } from './views.js';

const everywhere = { Name: '*', label: 'All networks' };
const maxNotes = 3;

// nodesOf returns the services of containers and the ends of connections, by name.
function nodesOf(network, containers, connections) {
  const nodes = new Map();
  const node = service => {
    if (!nodes.has(service.name)) {
      nodes.set(service.name, { ...service, href: href('map', 'apps', network, ...service.path), containers: [], labels: new Set(), urgency: 0, traffic: 0 });
    }
    return nodes.get(service.name);
  };
  // Hosts of earlier releases name no services, but flows to their containers do.
  const seen = new Map(connections.flatMap(c => c.parts).flatMap(f => [f.From, f.To]).map(end => [`${end.Peer} ${end.ID}`, end.Service]));
  containers.forEach(c => node(serviceOf({ Kind: 'container', Service: c.Service ?? seen.get(`${c.host.Name} ${c.ID}`) ?? c.label })).containers.push(c));
  connections.forEach(c => [c.from, c.to].forEach(end => node(end).labels.add(end.label)));
  for (const it of nodes.values()) {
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
    denialsElsewhere > 0 && notice('bad', `Other networks have ${count(denialsElsewhere, 'denied connection')}. `, link('Show all networks.', 'map', 'apps', everywhere.Name)),
    auditNotice(model.policy),
    notes.slice(0, maxNotes).map(text => notice('warn', text)),
    notes.length > maxNotes && notice('warn', `“weave flows” prints ${count(notes.length - maxNotes, 'more note')}.`),
  ];
}

// apps returns the view of a network. If service is the path of a node, the view shows only that node's connections.
export function apps(model, route, name, service) {
  const all = name === everywhere.Name;
  const containers = all ? model.containers : model.networks.find(n => n.Name === name)?.containers;
  if (!containers) return undefined;
  const inside = c => all || c.Network === name;
  const connections = flows.connections.filter(inside);
  const nodes = nodesOf(name, containers, connections);

  const focus = service.length > 0 && keyOf(...service);
  const listed = connections.filter(c => !focus || c.from.name === focus || c.to.name === focus);
  const drawn = search(kinds.connections, listed, route.words);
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
      if (node.name === focus) node.href = href('map', 'apps', name);
    }
  }

  const title = focus ? `Connections of ${service[1] ?? 'other addresses'}` : `Applications in ${all ? 'all networks' : name}`;
  const empty = flows.waiting ? 'Waiting for the hosts.' : 'No connection has been seen since this view was opened.';
  return {
    title, showsFlows: true,
    content: [
      heading({ title, kind: 'apps', name, network: !all && name }, options('apps', [everywhere]), options('apps', model.networks)),
      drawApps(`apps ${name}`, [...nodes.values()], drawn),
      // Notices stand below the drawing, so that they do not move it.
      h('div', { class: 'notices', role: 'status' }, notices(model, sum(flows.connections, c => !inside(c) && c.level === BAD))),
      table(kinds.connections, listed, route, { empty, without: all ? [] : ['network'] }),
      table(kinds.containers, nodes.get(focus)?.containers ?? [], route),
    ],
  };
}
