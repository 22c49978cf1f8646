// links.js joins what the two ends of a link report into one row.

import { BAD, IDLE, OK, WARN, byLabel } from './format.js';

// endState returns the state of a link as one end reports it. far is the other host, if the survey has it.
export function endState(l, far) {
  // The host is the problem, as in api.Survey.WithoutSymptoms.
  if (far?.Down && !l.Attempts?.some(a => a.Refused)) return { level: IDLE, state: 'host down', note: '', down: true };
  const note = [l.Problem, !l.Problem?.includes(l.Reason) && l.Reason, l.Remedy].filter(Boolean).join('; ');
  const established = l.State === 'established';
  const down = l.Path === 'none' || !established && !(l.Problem && far?.known);
  if (l.Problem) return { level: down ? BAD : WARN, state: down ? 'down' : 'degraded', note, down };
  return { level: established ? OK : IDLE, state: established ? 'ok' : l.State || 'unknown', note, down };
}

// linkRow returns a link with the direction and the rates of one end, and the path and the state of the worse end.
export function linkRow(near, far) {
  const ends = [{ ...near, ...endState(near, far) }];
  const back = far?.ends.get(near.host.Name);
  if (back) ends.push({ ...back, ...endState(back, near.host) });
  const highest = field => Math.max(...ends.map(l => l[field] ?? 0)) || undefined;
  const [worse] = ends.sort((a, b) => a.level - b.level || !a.Path - !b.Path);
  const { host, label, Peer, Address, Rate } = near;
  return Object.assign(worse, { host, far, label, Peer, Address, Rate, RTT: highest('RTT'), Loss: highest('Loss') });
}

// pairs returns one row for each pair of hosts, by key. It reuses the previous rows of unchanged hosts.
export function pairs(hosts, previous) {
  const rows = new Map();
  for (const host of [...hosts.values()].sort(byLabel)) {
    for (const end of host.ends.values()) {
      if (rows.has(end.key)) continue;
      const far = hosts.get(end.Peer), was = previous.get(end.key);
      rows.set(end.key, was?.host === host && was.far === far ? was : linkRow(end, far));
    }
  }
  return rows;
}
