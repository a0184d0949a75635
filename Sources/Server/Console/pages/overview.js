// The view "Overview".

import { cluster } from "./cluster.js";
import { Chart } from "./chart.js";
import { fromBase64, showRange } from "./bytes.js";
import { badge, byID, element, fill, setText } from "./dom.js";
import { count, hex, microseconds, plural, rate, seconds, size } from "./format.js";

/** A statistic with its name, value, and a line of detail below. */
class Figure {
  constructor(name, extra) {
    this.value = element("dd", { class: "value" }, "–");
    this.more = element("dd", { class: "more" });
    byID("figures").append(element("div", {}, element("dt", {}, name), this.value, this.more, extra && element("dd", {}, extra)));
  }

  set(value, more) {
    setText(this.value, value);
    setText(this.more, more);
  }
}

const charts = { rate: new Chart(), latency: new Chart() };
const meter = element("meter", { min: 0, max: 1, low: 0.8, high: 0.95, optimum: 0, "aria-label": "Used part of the quota", hidden: true });
const figures = {
  rate: new Figure("Requests per second", charts.rate.element),
  latency: new Figure("Mean latency", charts.latency.element),
  database: new Figure("Database", meter),
  keys: new Figure("Keys"),
  watchers: new Figure("Watchers"),
  connections: new Figure("Connections"),
};

export function showFigures(now) {
  const header = now.header;
  figures.keys.set(
    count(now.keys),
    `revision ${count(header.revision)}, ${now.compact_revision > 0 ? `history since ${count(now.compact_revision)}` : "with all history"}`,
  );
  const slow = Number(now.slow_watchers ?? 0);
  figures.watchers.set(
    count(now.watchers),
    !now.watchers ? "nobody watches" : slow === 0 ? "all up to date" : `${count(slow)} behind by ${plural(now.waiting_revisions ?? 0, "revision")}`,
  );
  figures.connections.set(count(now.connections), `term ${count(header.raft_term)}, log index ${count(now.commit_index)}`);
  showDatabase(now);
  if (now.milliseconds) showCalls(now.calls ?? [], Number(now.milliseconds) / 1000);
  showMembers();
}

function showDatabase(now) {
  const [used, quota] = [Number(now.db_size_in_use ?? 0), Number(now.db_size_quota ?? 0)];
  const age = now.backups?.age_seconds;
  const backup = !now.backups ? "" : age === undefined ? ", no backup yet" : `, backed up ${seconds(age)} ago`;
  figures.database.set(size(used), `${quota ? `quota ${size(quota)}` : "no quota"}, file ${size(now.db_size)}${backup}`);
  meter.hidden = quota === 0;
  if (quota) meter.value = used / quota;
}

function showCalls(calls, interval) {
  const rows = calls
    .map((call) => ({
      method: call.method,
      count: Number(call.count),
      failed: Number(call.failed ?? 0),
      mean: Number(call.mean_microseconds ?? 0),
      bound: Number(call.p99_milliseconds ?? 0),
    }))
    .sort((one, other) => other.count - one.count || one.method.localeCompare(other.method));
  const sum = (read) => rows.reduce((total, row) => total + read(row), 0);
  const total = sum((row) => row.count);
  const failed = sum((row) => row.failed);
  const mean = total ? sum((row) => row.mean * row.count) / total : 0;
  // What holds for the slowest kind of call holds for all together. A bound of 0 stands for more than the largest.
  const slowest = rows.find((row) => !row.bound) ?? { bound: Math.max(...rows.map((row) => row.bound)) };
  figures.rate.set(rate(total / interval), failed ? `${rate(failed / interval)} failed` : "none failed");
  figures.latency.set(total ? microseconds(mean) : "–", total ? `99 % within ${bound(slowest)}` : "no requests");
  charts.rate.add(total / interval);
  charts.latency.add(mean);
  fill(
    byID("calls").tBodies[0],
    rows.map((row) => [
      row.method,
      rate(row.count / interval),
      row.failed ? badge(rate(row.failed / interval), "warn") : "0",
      microseconds(row.mean),
      bound(row),
    ]),
    "No requests in the last two seconds.",
  );
}

function bound(row) {
  return row.bound ? `${count(row.bound)} ms` : "more than 8 s";
}

export function showMembers() {
  if (!cluster.figures || cluster.members.length === 0) return;
  const peers = new Map((cluster.figures.peers ?? []).map((peer) => [peer.ID, peer]));
  const rows = [...cluster.members]
    .sort((one, other) => (one.name ?? "").localeCompare(other.name ?? ""))
    .map((member) => [
      [member.name || "not started", member.ID === cluster.own ? " (this one)" : ""],
      role(member),
      condition(member, peers.get(member.ID)),
      addresses(member),
      element("code", {}, hex(member.ID)),
    ]);
  const body = byID("members").tBodies[0];
  // Links keep the focus if nothing has changed.
  const text = rows.map((row) => row.map((cell) => cell.textContent ?? [cell].flat().map((part) => part.textContent ?? part).join("")).join()).join();
  if (body.dataset.shown === text) return;
  body.dataset.shown = text;
  fill(body, rows, "");
}

function role(member) {
  if (member.isLearner) return "Learner";
  if (!cluster.leader) return "Voter";
  return member.ID === cluster.leader ? badge("Leader", "accent") : "Follower";
}

function condition(member, peer) {
  if (member.ID === cluster.own) return cluster.leader ? badge("Healthy", "good") : badge("No leader", "bad");
  if (!peer?.connected) return badge("Not reachable", "bad");
  const lag = Number(peer.lag ?? 0);
  // A busy leader is always a few entries ahead.
  return lag > 5000 ? badge(`${plural(lag, "entry").replace("entrys", "entries")} behind`, "warn") : badge("Healthy", "good");
}

/** The same console on other members. A member without a console responds with status 404. */
function addresses(member) {
  const urls = member.clientURLs ?? [];
  if (urls.length === 0) return "–";
  return urls.flatMap((url, index) => {
    const isPage = url.startsWith("http://") || url.startsWith("https://");
    const shown = isPage && member.ID !== cluster.own ? element("a", { href: `${url}/console/`, rel: "noreferrer" }, url) : url;
    return index ? [", ", shown] : [shown];
  });
}

// MARK: From the stream of activity

export function showDetails(now) {
  fill(
    byID("leases").tBodies[0],
    (now.leases ?? []).map((lease) => [
      element("code", {}, hex(lease.ID)),
      seconds(lease.TTL),
      seconds(lease.granted_TTL),
      count(lease.keys),
    ]),
    cluster.leads || !cluster.leader ? "There are no leases." : `Only the leader knows. Open the console of ${cluster.name(cluster.leader)}.`,
  );
  fill(
    byID("watchers").tBodies[0],
    (now.watchers ?? []).map((watcher) => [
      watcher.peer,
      element("code", {}, showRange(fromBase64(watcher.key), fromBase64(watcher.range_end))),
      count(watcher.behind),
    ]),
    "All watchers of this member are up to date.",
  );
}

export function refuseDetails(text) {
  for (const id of ["leases", "watchers"]) fill(byID(id).tBodies[0], [], text);
}
