// The view "Overview".

import { cluster } from "./cluster.js";
import { showCharts } from "./chart.js";
import { fromBase64, show } from "./bytes.js";
import { moonctl } from "./command.js";
import { diagnosis } from "./diagnosis.js";
import { badge, byID, commandBox, element, fill, replace, setText } from "./dom.js";
import { count, hex, latency, microseconds, percent, plural, rate, seconds, size } from "./format.js";
import { keyAddress } from "./key.js";
import { viewer } from "./viewer.js";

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

const meter = element("meter", { min: 0, max: 1, low: 0.8, high: 0.95, optimum: 0, "aria-label": "Used part of the quota", hidden: true });
const figures = {
  rate: new Figure("Requests per second"),
  latency: new Figure("Mean latency"),
  database: new Figure("Database", meter),
  keys: new Figure("Keys"),
  watchers: new Figure("Watchers"),
  connections: new Figure("Connections"),
};

/** Shows the cluster to an administrator, and this member to everybody else. */
export function showOverview() {
  const { latest, past } = diagnosis;
  const states = latest ? latest.members.flatMap((member) => member.state ?? []) : [cluster.figures ?? []].flat();
  const local = viewer.isAdministrator ? `This member only. ${diagnosis.problem}` : "This member only. An administrator sees the whole cluster.";
  setText(byID("scope"), latest ? diagnosis.scope : local);
  showNotes(latest?.notes ?? []);
  byID("doctor").hidden = !latest;
  byID("past").hidden = !past;
  if (latest) showFindings(latest.findings ?? []);
  if (past && past !== drawn && !byID("overview").hidden) showCharts((drawn = past), diagnosis.span);
  if (states.length) showFigures(states);
  showMembers();
}

/** The response that the charts show. */
let drawn;

byID("span").addEventListener("change", (event) => {
  diagnosis.span = Number(event.target.value);
  diagnosis.start();
});

function showNotes(notes) {
  const list = byID("diagnosis-notes");
  list.hidden = notes.length === 0;
  if (list.dataset.shown === notes.join()) return;
  list.dataset.shown = notes.join();
  // A debug build makes every figure on the page misleading, so its note stands out.
  const mark = (note) => note.includes("debug build") && [badge("Debug build", "warn"), " "];
  const withCode = (note) => note.split("`").map((part, index) => (index % 2 ? element("code", {}, part) : part));
  replace(list, notes.map((note) => element("p", {}, mark(note), withCode(note))));
}

function showFindings(findings) {
  const list = byID("findings");
  // A command stays while somebody selects or copies it.
  if (list.contains(document.activeElement) || (!getSelection().isCollapsed && getSelection().containsNode(list, true))) return;
  const levels = { CRITICAL: ["Critical", "bad"], WARNING: ["Warning", "warn"], INFO: ["Info", "accent"] };
  const place = (members) => (members ? `${members.join(", ")}: ` : "");
  const items = findings.map(({ severity = "INFO", over_seconds, members, text, detail, key, effects = [], advice, command, runbook }) =>
    element(
      "li",
      {},
      element("p", {}, badge(...(over_seconds !== undefined ? ["Over", "good"] : (levels[severity] ?? levels.WARNING))), " ", element("strong", {}, place(members), text), " ",
        key && element("a", { href: keyAddress("in", fromBase64(key)) }, element("code", {}, show(fromBase64(key))))),
      detail && element("p", {}, element("code", {}, detail)),
      ...effects.map((effect) => element("p", { class: "hint" }, "Effect: ", place(effect.members), effect.text, " ",
        effect.detail && effect.detail !== detail && element("code", {}, effect.detail))),
      element("p", {}, advice, " ", element("span", { class: "hint" }, `See ${runbook}.`)),
      command && commandBox(command.replace(/moonctl (.+?)(?=; | && |$)/g, (_, words) => moonctl(words))),
    ));
  replace(list, items.length ? items : element("li", {}, verdict(diagnosis.latest.members.map((member) => member.state)), " The checks have found nothing."));
}

/** A few errors are no finding, but "Healthy" must not stand above them, whether they are in the figures or in the chart. */
function verdict(states) {
  const known = states.filter(Boolean);
  if (known.some((state) => state.calls?.some((call) => call.failed > 0))) return badge("Some calls fail", "warn");
  const drawnMembers = (diagnosis.past?.members ?? []).filter((member) => known.some((state) => state.header.member_id === member.ID));
  const hadErrors = drawnMembers.some((member) => member.history?.some((point) => point.failures_per_second > 0));
  return badge(hadErrors ? "No errors now" : "Healthy", "good");
}

/** @param states the statistics of one or more members. */
function showFigures(states) {
  const sum = (field) => states.reduce((total, state) => total + Number(state[field] ?? 0), 0);
  // The store is the same on all members, so the most advanced one speaks for it.
  const now = states.reduce((best, state) => (Number(state.header.revision) > Number(best.header.revision) ? state : best));
  const header = now.header;
  figures.keys.set(
    count(now.keys),
    `revision ${count(header.revision)}, ${now.compact_revision > 0 ? `history since ${count(now.compact_revision)}` : "with all history"}`,
  );
  const slow = sum("slow_watchers");
  figures.watchers.set(
    count(sum("watchers")),
    !sum("watchers") ? "nobody watches" : slow === 0 ? "all up to date" : `${count(slow)} behind by ${plural(sum("waiting_revisions"), "revision")}`,
  );
  figures.connections.set(count(sum("connections")), `term ${count(header.raft_term)}, log index ${count(now.commit_index)}`);
  showDatabase(now, states.map((state) => state.figures ?? {}).filter((added) => "backup_failing" in added));
  if (sum("milliseconds")) showCalls(states);
}

function describeBackups(backups) {
  const [age, start, proof] = ["backup_age_seconds", "backup_window_start_age_seconds", "backup_proof_age_seconds"]
    .map((field) => Math.min(...backups.map((each) => Number(each[field] ?? Infinity))));
  if (age === Infinity) return "no backup yet";
  const newest = `backed up ${seconds(age)} ago`;
  if (start === Infinity) return newest;
  return `${newest}, restorable from ${seconds(start)} ago, ${proof === Infinity ? "not proven" : `proven ${seconds(proof)} ago`}`;
}

function showDatabase(now, backups) {
  const [used, quota] = [Number(now.db_size_in_use ?? 0), Number(now.db_size_quota ?? 0)];
  const backup = backups.length === 0 ? "" : `, ${describeBackups(backups)}`;
  figures.database.set(size(used), `${quota ? `quota ${size(quota)}` : "no quota"}, file ${size(now.db_size)}${backup}`);
  meter.hidden = quota === 0;
  if (quota) meter.value = used / quota;
}

function showCalls(states) {
  const methods = new Map();
  for (const state of states) {
    for (const call of state.calls ?? []) {
      const row = methods.get(call.method) ?? { method: call.method, count: 0, failed: 0, mean: 0, bound: 1 };
      const [count, failed] = [call.count, call.failed ?? 0].map((number) => (number * 1000) / state.milliseconds);
      row.mean = (row.mean * row.count + Number(call.mean_microseconds ?? 0) * count) / (row.count + count);
      row.count += count;
      row.failed += failed;
      row.bound = row.bound && call.p99_milliseconds ? Math.max(row.bound, call.p99_milliseconds) : 0;
      methods.set(call.method, row);
    }
  }
  // A diagnosis waits for all members, so it would look like a slow request of an idle cluster.
  const rows = [...methods.values()].filter((row) => !row.method.endsWith("Diagnose")).sort((one, other) => other.count - one.count || one.method.localeCompare(other.method));
  const sum = (read) => rows.reduce((total, row) => total + read(row), 0);
  const total = sum((row) => row.count);
  const failed = sum((row) => row.failed);
  const mean = total ? sum((row) => row.mean * row.count) / total : 0;
  // What holds for the slowest kind of call holds for all together. A bound of 0 stands for more than the largest.
  const slowest = rows.find((row) => !row.bound) ?? { bound: Math.max(...rows.map((row) => row.bound)) };
  figures.rate.set(rate(total), failed ? `${rate(failed)} failed` : "none failed");
  figures.latency.set(total ? microseconds(mean) : "–", total ? `99 % within ${bound(slowest)}` : "no requests");
  fill(
    byID("calls").tBodies[0],
    rows.map((row) => [
      row.method,
      rate(row.count),
      row.failed ? badge(rate(row.failed), "warn") : "0",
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
  const reports = diagnosis.latest?.members ?? [];
  // Without a quorum, only the diagnosis names the members.
  const members = cluster.members.length ? cluster.members : reports.map(({ ID, name, is_learner }) => ({ ID, name, isLearner: is_learner }));
  const own = cluster.figures ?? reports.find((report) => report.ID === diagnosis.latest.header.member_id)?.state;
  if (!own || members.length === 0) return;
  const rows = [...members]
    .sort((one, other) => (one.name ?? "").localeCompare(other.name ?? ""))
    .map((member) => {
      const report = reports.find((each) => each.ID === member.ID);
      return [
        [member.name || "not started", member.ID === own.header.member_id ? " (this one)" : ""],
        role(member, own.leader),
        condition(member, report, own, reports.find((each) => each.ID === own.leader)?.state ?? own),
        work(report?.figures),
        addresses(member),
        element("code", {}, hex(member.ID)),
      ];
    });
  const body = byID("members").tBodies[0];
  // Links keep the focus if nothing has changed.
  const text = rows.map((row) => row.map((cell) => cell.textContent ?? [cell].flat().map((part) => part.textContent ?? part).join("")).join()).join();
  if (body.dataset.shown === text || body.contains(document.activeElement)) return;
  body.dataset.shown = text;
  fill(body, rows, "");
}

function role(member, leader) {
  if (member.isLearner) return "Learner";
  if (!leader) return "Voter";
  return member.ID === leader ? badge("Leader", "accent") : "Follower";
}

/** @param own, leader the statistics of this member, and of the leader if they are known. */
function condition(member, report, own, leader) {
  const seenBy = (state) => state.peers?.find((peer) => peer.ID === member.ID);
  const isOwn = member.ID === own.header.member_id;
  if (!isOwn && !seenBy(own)?.connected) return badge("Not reachable", "bad");
  if (report?.problem) return badge(report.responds ? "Reports nothing" : "Does not respond", "bad");
  if (!(isOwn ? own : (report?.state ?? leader)).leader) return badge("No leader", "bad");
  const lag = Number(seenBy(leader)?.lag ?? 0);
  // A busy leader is always a few entries ahead.
  if (lag > 5000) return badge(`${count(lag)} entries behind`, "warn");
  const findings = (diagnosis.latest?.findings ?? []).filter((finding) => finding.severity && finding.members?.includes(report?.name));
  return findings.length ? badge(plural(findings.length, "finding"), "warn") : verdict([report?.state ?? (isOwn && own)]);
}

function work(figures) {
  if (!figures) return "–";
  const sync = figures.sync_seconds === undefined ? "" : `, sync ${latency(figures.sync_seconds)}`;
  return `${rate(figures.requests_per_second ?? 0)} requests/s, CPU ${percent(figures.cpu_cores ?? 0)}, ${size(figures.memory_bytes)}${sync}`;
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
