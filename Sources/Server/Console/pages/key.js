// One key: its value, its history, and a watch that keeps both up to date.

import { call, Stream } from "./gateway.js";
import { excerpt, fromBase64, isText, quoteBytes, show, toBase64 } from "./bytes.js";
import { byID, copyButton, element, setText } from "./dom.js";
import { count, hex, size } from "./format.js";

const versionsAtOnce = 10;
const mostShownBytes = 64 * 1024;

let current;

export function closeKey() {
  current?.stream.stop();
  current = undefined;
  setText(byID("key-title"), "Key");
  byID("key-body").replaceChildren(element("p", { class: "empty" }, "Choose a key to see its value and history."));
}

export function openKey(bytes) {
  closeKey();
  const key = { bytes, encoded: toBase64(bytes), versions: [], revision: 0 };
  current = key;
  key.stream = new Stream(
    "watch",
    () => ({ create_request: { key: key.encoded, start_revision: String(key.revision + 1) } }),
    {
      message: (answer) => take(key, answer),
      state: (state, error) => {
        if (state === "refused") setText(key.note, error.message);
        else setText(key.note, state === "lost" ? "Connection lost, trying again…" : "Changes appear here as they happen.");
      },
    },
  );
  setText(byID("key-title"), show(bytes));
  key.value = element("div", {});
  key.list = element("ol", { class: "feed" });
  key.older = element("button", { type: "button", onclick: () => readOlder(key) }, "Older versions");
  key.note = element("p", { class: "hint", role: "status" }, "Loading…");
  byID("key-body").replaceChildren(key.note, key.value, element("h3", {}, "History"), key.list, key.older);
  // On small screens the key is below the list. Otherwise the focus stays where one can go on to the next key.
  if (innerWidth <= 900) byID("key-title").focus();
  begin(key);
}

async function begin(key) {
  try {
    const answer = await call("kv/range", { key: key.encoded });
    if (key !== current) return;
    key.revision = Number(answer.header.revision);
    const found = answer.kvs?.[0];
    if (found) key.versions = [found];
    // Without the key, the history begins with whatever was there before.
    key.oldest = found ? Number(found.mod_revision) : key.revision + 1;
    key.isGone = !found;
    showValue(key, found);
    await readOlder(key);
    if (key === current) key.stream.start();
  } catch (error) {
    if (key === current) setText(key.note, error.message);
  }
}

/** Reads earlier versions one by one: each is what the key had just before the one after it. */
async function readOlder(key) {
  key.older.disabled = true;
  let end = "";
  try {
    for (let reads = 0; reads < versionsAtOnce && !end; reads += 1) {
      const newer = key.versions.at(-1);
      if (newer?.isDeletion !== true && Number(newer?.version) === 1) key.oldest = Number(newer.create_revision);
      if (key.oldest <= 1) {
        end = "This is the first version.";
        break;
      }
      const answer = await call("kv/range", { key: key.encoded, revision: String(key.oldest - 1) });
      if (key !== current) return;
      const found = answer.kvs?.[0];
      if (!found) end = newer ? "The key did not exist before." : "The key did not exist lately.";
      else {
        key.versions.push(found);
        key.oldest = Number(found.mod_revision);
      }
    }
  } catch (error) {
    if (key !== current) return;
    end = error.message.includes("compacted") ? "Earlier versions have been compacted." : error.message;
  }
  key.older.disabled = false;
  key.older.hidden = end !== "";
  key.end = end;
  showHistory(key);
}

/** New events of the key, from the watch. */
function take(key, answer) {
  if (key !== current) return;
  if (answer.canceled) {
    key.stream.stop();
    setText(key.note, answer.cancel_reason || "The server has ended the watch.");
    return;
  }
  key.revision = Math.max(key.revision, Number(answer.header.revision));
  if (!answer.events) return;
  for (const event of answer.events) {
    const isDeletion = event.type === "DELETE";
    key.versions.unshift({ ...event.kv, isDeletion });
    key.isGone = isDeletion;
  }
  key.versions.length = Math.min(key.versions.length, 200);
  showValue(key, key.isGone ? undefined : key.versions[0]);
  showHistory(key);
}

function showValue(key, pair) {
  if (!pair) {
    key.value.replaceChildren(element("p", {}, "This key does not exist now."));
    return;
  }
  const bytes = fromBase64(pair.value);
  const facts = [
    // Of a long value, only the beginning is shown.
    ["Size", isText(bytes) ? size(bytes.length) : `${size(bytes.length)}, not text`],
    ["Changed at", `revision ${count(pair.mod_revision)}`],
    ["Created at", `revision ${count(pair.create_revision)}`],
    ["Version", count(pair.version)],
    pair.lease && ["Lease", hex(pair.lease)],
  ];
  const command = `moonctl get ${quoteBytes(key.bytes)}`;
  key.value.replaceChildren(
    bytes.length === 0 ? element("p", { class: "empty" }, "The value is empty.") : element("pre", { class: "value", tabindex: 0, "aria-label": "Value" }, excerpt(bytes, mostShownBytes)),
    element("dl", { class: "facts" }, facts.filter(Boolean).map(([name, fact]) => [element("dt", {}, name), element("dd", {}, fact)])),
    element("div", { class: "command" }, element("pre", {}, element("code", {}, command)), copyButton(() => command)),
  );
}

function showHistory(key) {
  const items = key.versions.map((pair) => {
    const revision = `revision ${count(pair.mod_revision)}`;
    if (pair.isDeletion) return element("li", {}, `${revision}  deleted`);
    return element("li", {}, `${revision}  `, element("code", {}, excerpt(fromBase64(pair.value), 200) || "(empty)"));
  });
  key.list.replaceChildren(...items, key.end && element("li", { class: "hint" }, key.end));
}
