// "Undo a prefix": `moonctl undo` from the cluster's own history. The command can also read the archive of backups.

import { after, fromBase64, parse, prefixRange, quote, show, toBase64 } from "./bytes.js";
import { moonctl } from "./command.js";
import { element, input } from "./dom.js";
import { count, moment, plural } from "./format.js";
import { call } from "./gateway.js";
import { Operation } from "./operation.js";

/** The page holds both states in memory. */
const maxKeys = 10_000;
const pageKeys = 500;
const shownKeys = 20;

const prefix = input("prefix", { required: true, placeholder: "config/" });
const point = input("point", { required: true, placeholder: "10m ago, or r1234" });

/** Reads a revision or an age. */
function parsePoint(text) {
  const revision = /^r?([1-9]\d*)$/.exec(text.trim());
  if (revision) return { revision: revision[1] };
  const age = /^(\d+)([smhd])( ago)?$/.exec(text.trim());
  if (age) return { time: Math.floor(Date.now() / 1000) - age[1] * { s: 1, m: 60, h: 3600, d: 86_400 }[age[2]] };
}

/** The keys of a range by their Base64, and the revision at which they were read. */
async function read(range, revision) {
  const keys = new Map();
  for (let key = range.key; ; ) {
    const page = await call("kv/range", { ...range, key, revision, limit: pageKeys });
    revision ??= page.header.revision;
    if (Number(page.count) > maxKeys) throw new Error(`The prefix has more than ${count(maxKeys)} keys. Use the command.`);
    for (const pair of page.kvs ?? []) keys.set(pair.key, pair);
    if (!page.more) return { keys, revision };
    key = toBase64(after(fromBase64(page.kvs.at(-1).key)));
  }
}

async function readOld(range, { revision, time }) {
  const found = time && (await call("inspection/history", { key: range.key, time })).point;
  if (time && !found) throw new Error("The cluster does not know its revision at that time. Enter a revision.");
  try {
    return { ...(await read(range, revision ?? found.revision)), time: found?.time };
  } catch (error) {
    if (!error.message.includes("compacted")) throw error;
    throw new Error("That revision has been compacted. Run the command with --from and the archive of backups.");
  }
}

/** The writes in the order of the command: deletes of the youngest keys first, then puts of the oldest. */
async function plan() {
  const range = prefixRange(parse(prefix.value));
  const then = await readOld(range, parsePoint(point.value));
  const now = await read(range);
  const byAge = (pairs) => [...pairs].sort((one, other) => one.create_revision - other.create_revision);
  const differing = byAge(then.keys.values()).filter(({ key, value, lease }) => !now.keys.has(key) || now.keys.get(key).value !== value || now.keys.get(key).lease !== lease);
  const expired = new Set();
  for (const ID of new Set(differing.map(({ lease }) => lease).filter(Boolean))) {
    if ((await call("lease/timetolive", { ID })).TTL < 0) expired.add(ID);
  }
  const deletes = byAge(now.keys.values()).reverse().filter(({ key }) => !then.keys.has(key)).map((pair) => ({ key: pair.key, now: pair }));
  const puts = differing.filter(({ lease }) => !expired.has(lease)).map((pair) => ({ key: pair.key, now: now.keys.get(pair.key), then: pair }));
  return { steps: [...deletes, ...puts], withoutLease: differing.length - puts.length, revision: then.revision, time: then.time };
}

function warning({ steps, withoutLease, revision, time }) {
  return [
    `Revision ${revision}${time ? ` of ${moment(new Date(time * 1000))}` : ""} differs in ${plural(steps.length, "key")}.`,
    steps.length > 1 && "They are written one after the other, so the undo is not atomic.",
    "A key that somebody changes meanwhile stays as it is.",
    withoutLease > 0 && `So do the keys whose lease is gone (${count(withoutLease)}).`,
  ].filter(Boolean).join(" ");
}

function details({ steps }) {
  const line = ({ key, now, then }) => element("li", {}, then ? (now ? "change " : "create ") : "delete ", element("code", {}, show(fromBase64(key))));
  return element("ul", { class: "effects" }, steps.slice(0, shownKeys).map(line), steps.length > shownKeys && element("li", {}, `and ${count(steps.length - shownKeys)} more`));
}

async function run({ steps }) {
  let done = 0;
  for (const { key, now, then } of steps) {
    const write = then ? { request_put: { key, value: then.value, lease: then.lease } } : { request_delete_range: { key } };
    try {
      if ((await call("kv/txn", { compare: [{ key, target: "MOD", mod_revision: now?.mod_revision ?? "0" }], success: [write] })).succeeded) done += 1;
    } catch (error) {
      throw new Error(`The undo has stopped at ${show(fromBase64(key))}, after ${plural(done, "key")}: ${error.message}`);
    }
  }
  return `Undid ${count(done)} of ${plural(steps.length, "key")}.${done < steps.length ? " The others have changed since the preview." : ""}`;
}

export const undo = new Operation({
  title: "Undo a prefix",
  text: "Makes the keys with a prefix what they were. It writes new revisions, so watchers simply follow.",
  inputs: [element("div", { class: "row" }, element("label", { class: "grow" }, "Prefix", prefix), element("label", { class: "grow" }, "Back to", point))],
  action: "Undo",
  command: () => moonctl(`undo --to=${quote(point.value || "POINT")}`, [prefix.value ? parse(prefix.value) : "PREFIX"]),
  problem: () => (prefix.value && parsePoint(point.value) ? "" : "Enter a prefix, and an age such as 10m or a revision."),
  preview: plan,
  warning,
  details,
  run,
});

/** The address of the form, filled in. */
export function undoAddress(keyPrefix, revision) {
  return `#operations/${new URLSearchParams({ undo: show(keyPrefix), to: `r${revision}` })}`;
}

/** Fills the form with what the address of the page says. */
export function openUndo() {
  const query = new URLSearchParams(location.hash.slice("#operations/".length));
  if (!query.has("undo")) return;
  prefix.value = query.get("undo");
  point.value = query.get("to") ?? "";
  undo.refresh();
  undo.panel.scrollIntoView();
}
