// views.js has the overview and the lists. A view takes the model and the route, and returns a title and content.

import * as kinds from './columns.js';
import { h } from './dom.js';
import { WARN, count, number, rate, time } from './format.js';
import { isLabel, sum } from './model.js';
import { href } from './route.js';
import { table } from './table.js';

// facts returns a list of labelled values. It leaves out those that are empty.
export function facts(values) {
  const given = Object.entries(values).filter(([, value]) => (Array.isArray(value) ? value.length : value));
  return h('dl', { class: 'card facts' }, given.map(([label, value]) => h('div', { key: label }, h('dt', null, label), h('dd', null, value))));
}

function tile(view, label, value, detail, alarm) {
  return h('a', { class: 'card tile', href: href(view) },
    h('span', { class: 'quiet' }, label), h('strong', null, value), h('span', { class: alarm ? 'badge warn' : 'quiet' }, detail));
}

function healthTile(view, label, rows) {
  const ill = sum(rows, row => row.level <= WARN);
  const lost = sum(rows, row => row.state === 'host down'); // links whose host is the problem
  const calm = lost ? `${number(lost)} with a host down` : 'no problems';
  return tile(view, label, number(rows.length), ill ? count(ill, 'problem') : calm, ill + lost > 0);
}

function containersTile({ containers, networks }) {
  const lost = sum(containers, c => !c.host.known);
  const detail = lost ? `${number(lost)} with the host down` : `in ${count(sum(networks, n => n.containers.length > 0), 'network')}`;
  return tile('containers', 'Containers', number(containers.length), detail, lost > 0);
}

function overview(model, route) {
  const searching = route.words.length > 0;
  const lists = ['problems', 'hosts', 'containers', 'clients', 'links', ...searching ? ['networks', 'services', 'names', 'rules'] : []];
  const without = searching ? [] : ['note']; // the first table states the problems
  const tables = lists.map(id => table(kinds[id], model[id], route, id === 'problems' ? { preview: 5 } : { preview: 10, without }));
  return {
    title: 'Overview',
    content: [
      !searching && h('div', { class: 'tiles' },
        healthTile('hosts', 'Hosts', model.hosts),
        containersTile(model),
        healthTile('links', 'Links', model.links),
        tile('map', 'Traffic', rate(sum(model.hosts, host => host.Rate.Sent)), 'between hosts')),
      !searching && auditNotice(model.policy),
      tables.some(Boolean) ? tables : h('p', { class: 'card empty' }, 'Nothing matches the search.'),
    ],
  };
}

const listOf = (id, empty) => (model, route) => ({ title: kinds[id].title, content: table(kinds[id], model[id], route, { empty }) });

export const auditNotice = policy => (policy?.Audit || policy?.Draft) && h('p', { class: 'notice warn' }, policy.Audit
  ? 'The policy is only audited, so it denies nothing. “weave policy set” without --audit enforces it.'
  : 'A draft is audited beside the enforced policy. What would be denied follows the rules of “weave policy show --draft”.');

// decision names the rule that has decided a connection. That rule may have been replaced since, or belong to Kubernetes.
function decision(rules, label) {
  const rule = rules.find(r => r.label === label);
  const inPolicy = !rule ? 'a rule that is not in the present policy' : rule.Line ? `line ${rule.Line}` : 'the default, because no rule matches';
  const place = isLabel(label) ? 'a label of the container' : inPolicy;
  return h('p', { class: 'notice decision' }, `Decided by ${place}: `, h('strong', null, label));
}

// policy marks the chosen rules.
function policy(model, route, ...chosen) {
  const p = model.policy;
  const rules = model.rules.map(r => (chosen.includes(r.label) ? { ...r, style: 'chosen' } : r));
  return {
    title: 'Policy',
    content: [
      auditNotice(p), chosen.filter(Boolean).map(label => decision(rules, label)),
      p && facts({ Version: p.Version, 'Set on': kinds.nickname(p.Author), 'Set at': time(p.SetAt), Default: p.Default }),
      table(kinds.rules, rules, route, { empty: 'There is no policy, so everything is allowed. “weave policy set” sets one.' }),
      p && h('p', { class: 'quiet' }, 'Counters are the sums of all hosts. Of an allowed connection, only the first packet counts.'),
      table(kinds.groups, p?.Groups?.map(g => ({ ...g, key: g.Name })) ?? [], route),
    ],
  };
}

export const views = {
  '': overview,
  problems: listOf('problems', 'Nothing needs attention.'),
  hosts: listOf('hosts', 'No host has answered yet.'),
  containers: listOf('containers', 'No container is attached. “weave attach” attaches one.'),
  links: listOf('links', 'This host is alone. “weave invite” prints how another joins.'),
  networks: listOf('networks', 'There is no network yet.'),
  clients: listOf('clients', 'There are no WireGuard clients. “weave client add” adds one.'),
  services: listOf('services', 'There are no services. “weave service export” adds one.'),
  names: listOf('names', 'No name is registered. “weave dns-add” registers one.'),
  policy,
  rules: policy,
};
