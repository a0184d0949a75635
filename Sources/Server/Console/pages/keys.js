// The view "Keys": folders and keys below a prefix, page by page.

import { call, Stream } from "./gateway.js";
import { after, excerpt, fromBase64, parse, prefixEnd, prefixRange, show, startsWith, toBase64 } from "./bytes.js";
import { byID, element, setText } from "./dom.js";
import { clock, count, plural } from "./format.js";
import { closeKey, openKey } from "./key.js";

const pageLength = 50;
/** Keys that one call returns. A folder with more keys costs one call, because the next one skips it. */
const batchLength = 100;
const mostCalls = 10;
const slash = 0x2f;

let prefix = new Uint8Array();
let isFlat = false;
let nextStart;
let turn = 0;

function address(kind, bytes) {
  return `#keys/${kind}/${encodeURIComponent(toBase64(bytes))}`;
}

/** Shows what the address of the page names: `#keys/in/PREFIX` or `#keys/key/KEY`, both in Base64. */
export function openKeys() {
  const [, kind, encoded] = location.hash.slice(1).split("/");
  let bytes;
  try {
    bytes = fromBase64(decodeURIComponent(encoded ?? ""));
  } catch {
    bytes = new Uint8Array();
  }
  if (kind === "key") {
    if (byID("key-list").childElementCount === 0) browse(bytes.slice(0, bytes.lastIndexOf(slash) + 1));
    openKey(bytes);
    markCurrent();
  } else {
    closeKey();
    browse(bytes);
  }
}

function browse(newPrefix) {
  if (String(newPrefix) !== String(prefix)) watch.stop();
  prefix = newPrefix;
  byID("prefix-form").elements.prefix.value = show(prefix);
  showPath();
  load(prefix.length ? prefix : Uint8Array.of(0));
}

function showPath() {
  const parts = [element("a", { href: address("in", new Uint8Array()) }, "all keys")];
  for (let end = prefix.indexOf(slash); end >= 0; end = prefix.indexOf(slash, end + 1)) {
    const start = prefix.lastIndexOf(slash, end - 1) + 1;
    const name = show(prefix.slice(end === 0 ? 0 : start, end + 1));
    parts.push(element("a", { href: address("in", prefix.slice(0, end + 1)) }, name));
  }
  byID("path").replaceChildren(...parts);
}

/** The keys from `start` on, as entries: folders end with a slash, and the next call skips what is in them. */
async function readPage(start) {
  const end = toBase64(prefixEnd(prefix));
  const entries = [];
  for (let calls = 0; calls < mostCalls; calls += 1) {
    const answer = await call("kv/range", {
      key: toBase64(start), range_end: end, limit: batchLength, keys_only: true, serializable: true,
    });
    for (const pair of answer.kvs ?? []) {
      const key = fromBase64(pair.key);
      const last = entries.at(-1);
      if (last?.isFolder && startsWith(key, last.bytes)) continue;
      if (entries.length === pageLength) return { entries, next: key };
      const border = isFlat ? -1 : key.indexOf(slash, prefix.length);
      const isFolder = border >= 0 && border < key.length - 1;
      entries.push({ isFolder, bytes: isFolder ? key.slice(0, border + 1) : key });
      start = key;
    }
    if (!answer.more) return { entries };
    const last = entries.at(-1);
    start = last.isFolder ? prefixEnd(last.bytes) : after(last.bytes);
  }
  return { entries, next: start };
}

/** How many keys are in each folder, in one call. */
async function countFolders(folders) {
  if (folders.length === 0) return [];
  const success = folders.map((folder) => ({
    request_range: { ...prefixRange(folder.bytes), count_only: true, serializable: true },
  }));
  const answer = await call("kv/txn", { success });
  return answer.responses.map((response) => Number(response.response_range.count ?? 0));
}

async function load(start) {
  turn += 1;
  const mine = turn;
  const isFirst = start.length <= Math.max(prefix.length, 1);
  setText(byID("key-count"), "Loading…");
  try {
    const { entries, next } = await readPage(start);
    const folders = entries.filter((entry) => entry.isFolder);
    const [total, ...counts] = await countFolders([{ bytes: prefix }, ...folders]);
    if (mine !== turn) return;
    folders.forEach((folder, index) => (folder.count = counts[index]));
    nextStart = next;
    byID("key-list").replaceChildren(...entries.map(entryItem));
    setText(byID("key-count"), total === 0 ? "No keys here." : plural(total, "key"));
    byID("next-page").hidden = next === undefined;
    byID("first-page").hidden = isFirst;
    markCurrent();
  } catch (error) {
    if (mine !== turn) return;
    byID("key-list").replaceChildren();
    setText(byID("key-count"), error.message);
    byID("next-page").hidden = true;
  }
}

function entryItem(entry) {
  const name = show(entry.bytes.slice(prefix.lastIndexOf(slash) + 1)) || show(entry.bytes);
  const link = element("a", { class: "mono", href: address(entry.isFolder ? "in" : "key", entry.bytes) }, name);
  return element("li", {}, link, entry.isFolder && element("span", {}, plural(entry.count, "key")));
}

function markCurrent() {
  for (const link of byID("key-list").querySelectorAll("a")) {
    if (link.getAttribute("href") === location.hash) link.setAttribute("aria-current", "true");
    else link.removeAttribute("aria-current");
  }
}

byID("prefix-form").addEventListener("submit", (event) => {
  event.preventDefault();
  const wanted = address("in", parse(event.target.elements.prefix.value));
  if (location.hash === wanted) openKeys();
  else location.hash = wanted;
});
byID("prefix-form").elements.flat.addEventListener("change", (event) => {
  isFlat = event.target.checked;
  load(prefix.length ? prefix : Uint8Array.of(0));
});
byID("next-page").addEventListener("click", () => load(nextStart));
byID("first-page").addEventListener("click", () => load(prefix.length ? prefix : Uint8Array.of(0)));

// MARK: Live changes

const mostChanges = 200;
const shownValueLength = 300;

const watch = {
  stream: undefined,
  revision: 0,

  start() {
    this.revision = 0;
    this.stream = new Stream(
      "watch",
      // After an interruption it goes on where it was, so no change is lost.
      () => ({ create_request: { ...prefixRange(prefix), start_revision: this.revision ? String(this.revision + 1) : undefined } }),
      { message: (answer) => this.take(answer), state: (state, error) => this.showState(state, error) },
    );
    byID("watch").setAttribute("aria-pressed", "true");
    setText(byID("watch-state"), "Connecting…");
    this.stream.start();
  },

  stop() {
    if (!this.stream) return;
    this.stream.stop();
    this.stream = undefined;
    byID("watch").setAttribute("aria-pressed", "false");
    setText(byID("watch-state"), "Stopped.");
  },

  showState(state, error) {
    if (state === "lost") setText(byID("watch-state"), "Connection lost, trying again…");
    if (state !== "refused") return;
    this.stop();
    setText(byID("watch-state"), error.message);
  },

  take(answer) {
    if (answer.canceled) {
      this.stop();
      setText(byID("watch-state"), answer.cancel_reason || "The server has ended the watch.");
      return;
    }
    this.revision = Number(answer.header.revision);
    setText(byID("watch-state"), `Watching ${prefix.length ? `keys that begin with ${show(prefix)}` : "all keys"}.`);
    const list = byID("changes");
    list.prepend(...(answer.events ?? []).slice(-mostChanges).reverse().map(changeItem));
    while (list.childElementCount > mostChanges) list.lastChild.remove();
  },
};

function changeItem(event) {
  const key = fromBase64(event.kv.key);
  return element(
    "li",
    {},
    `${clock(new Date())}  revision ${count(event.kv.mod_revision)}  ${event.type === "DELETE" ? "deleted" : "put"} `,
    element("a", { class: "mono", href: address("key", key) }, show(key)),
    event.type !== "DELETE" && [" ", element("code", {}, excerpt(fromBase64(event.kv.value), shownValueLength))],
  );
}

byID("watch").addEventListener("click", () => (watch.stream ? watch.stop() : watch.start()));
