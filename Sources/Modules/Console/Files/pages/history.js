// The versions of one key, with their times, authors and changes.

import { fromBase64, toBase64 } from "./bytes.js";
import { moonctl } from "./command.js";
import { showDiff } from "./diff.js";
import { badge, button, commandBox, element, replace, setText, status } from "./dom.js";
import { count, moment, size } from "./format.js";
import { call } from "./gateway.js";
import { confirm } from "./operation.js";
import { readable } from "./value.js";
import { viewer } from "./viewer.js";
import { commit, conditionalWrite, dryRun, hasSurprises, showDryRun } from "./write.js";

const versionsAtOnce = 10;
const mostVersions = 999;
/** The changes of so many versions are open at first, unless their values are long. */
const openVersions = 3;
const mostOpenBytes = 64 * 1024;
/** Members know the time of a revision to about a second at best. */
const exactMilliseconds = 3000;

export class History {
  /** @param {{bytes: Uint8Array, pair?: object, isHidden: boolean, isWritable: boolean}} key is read at each use */
  constructor(key) {
    Object.assign(this, { key, limit: versionsAtOnce, items: new Map(), values: new Map() });
    this.list = element("ol", { class: "versions" });
    this.note = element("p", { class: "hint" });
    this.result = status();
    this.older = button("Older versions", () => {
      this.limit = Math.min(mostVersions, this.limit * 2);
      this.load();
    }, { hidden: true });
    this.element = element("div", { id: "history" }, element("h3", {}, "History"), this.result, this.list, this.note, this.older, commandBox(moonctl("history", [key.bytes])));
  }

  async load() {
    // One more, because each version is compared with the one before.
    const request = (this.request = call("inspection/history", { key: toBase64(this.key.bytes), limit: this.limit + 1 }));
    try {
      const answer = await request;
      if (request !== this.request) return;
      this.answer = answer;
      this.show();
    } catch (error) {
      if (request === this.request) setText(this.note, error.message);
    }
  }

  show() {
    const { versions = [], more, compact_revision: compacted, has_authors: hasAuthors } = this.answer;
    const shown = more ? versions.slice(0, -1) : versions;
    // Items stay as they are if nothing about them has changed, so they keep the focus and stay open.
    const items = new Map(shown.map((version, index) => {
      const name = [version.revision, version.request_id, index === 0, this.key.isHidden].join();
      return [name, this.items.get(name) ?? this.item(version, versions[index + 1], index)];
    }));
    for (const [name, item] of this.items) if (!items.has(name)) item.remove();
    [...items.values()].forEach((item, index) => this.list.children[index] === item || this.list.insertBefore(item, this.list.children[index] ?? null));
    this.items = items;
    for (const item of items.values()) item.refresh();
    this.older.hidden = !more || this.limit === mostVersions;
    const notes = [
      !more && (compacted ? `The history before revision ${count(compacted)} has been compacted.` : versions.length === 0 && "The key has never existed."),
      versions.length > 0 && !hasAuthors && "Only administrators see authors.",
    ];
    setText(this.note, notes.filter(Boolean).join(" "));
  }

  item(version, before, index) {
    const canRestore = index > 0 && !version.deleted && this.key.isWritable;
    const command = canRestore && commandBox();
    const changes = element("div", {});
    const isOpen = index < openVersions && !this.key.isHidden && Math.max(version.value_size ?? 0, before?.value_size ?? 0) <= mostOpenBytes;
    const details = element(
      "details",
      { open: isOpen, ontoggle: () => details.open && this.showChanges(changes, version, before) },
      element("summary", {}, version.deleted ? "What was deleted" : before && !before.deleted ? "Changes" : "Value"),
      changes,
      command,
    );
    const item = element(
      "li",
      { "data-revision": version.revision },
      element(
        "div",
        { class: "version" },
        element("p", {}, element("strong", {}, `Revision ${count(version.revision)}`), " ", version.deleted ? badge("deleted", "bad") : index === 0 && badge("current", "good"), element("span", { class: "hint" }, ` ${time(version)}`, !version.deleted && `, ${size(version.value_size)}`), author(version)),
        canRestore && button("Restore", () => this.restore(version), { class: "quiet restore", "aria-label": `Restore revision ${version.revision}` }),
      ),
      details,
    );
    item.refresh = () => command && command.set(this.restoreCommand(version));
    return item;
  }

  /** The revision at which a version can be read. The oldest one may be from before the last compaction. */
  readRevision(version) {
    return String(Math.max(version.revision, this.answer.compact_revision ?? 0));
  }

  /** The value of a version; undefined for a deletion. Permissions and plugins see an ordinary read. */
  async value(version) {
    return !version || version.deleted ? undefined : fromBase64((await this.pair(version)).value);
  }

  async pair(version) {
    if (!this.values.has(version.revision)) {
      const request = call("kv/range", { key: toBase64(this.key.bytes), revision: this.readRevision(version), serializable: viewer.isReadOnly });
      this.values.set(version.revision, request);
      request.catch(() => this.values.delete(version.revision));
    }
    const pair = (await this.values.get(version.revision)).kvs?.[0];
    if (pair?.mod_revision !== version.revision) throw new Error("This version has been compacted.");
    return pair;
  }

  async showChanges(target, version, before) {
    if (this.key.isHidden) return replace(target, element("p", { class: "hint" }, "The value is secret. Show it first."));
    try {
      const values = await Promise.all([this.value(before), this.value(version)]);
      replace(target, showDiff(...values.map((value) => value && readable(value))));
    } catch (error) {
      replace(target, element("p", { class: "problem" }, error.message));
    }
  }

  restoreCommand(version) {
    const { bytes, pair } = this.key;
    return moonctl(`put --from-revision=${this.readRevision(version)}${conditionalWrite(bytes, new Uint8Array(), pair).flags}`, [bytes]);
  }

  async restore(version) {
    // The user has decided on the state that the page showed at the click.
    const { bytes, pair } = this.key;
    this.result.tell("Restoring…");
    try {
      const old = await this.pair(version);
      if (pair && !this.key.isHidden && pair.value === old.value) return this.result.tell("The key has this value already.");
      const write = conditionalWrite(bytes, fromBase64(old.value), pair);
      const answer = await dryRun({ request_txn: write.txn });
      const warning = old.lease && !pair?.lease ? "That version had a lease. The restored key has none, so it will not expire." : "";
      if (warning || hasSurprises(answer)) {
        this.result.tell("");
        const question = { title: `Restore revision ${count(version.revision)}?`, warning, details: showDryRun(answer), command: this.restoreCommand(version), action: "Restore" };
        if (!(await confirm(question))) return;
      }
      const revision = await commit(write);
      this.result.tell(`Revision ${count(version.revision)} is restored as revision ${count(revision)}.`, "done");
    } catch (error) {
      this.result.tell(error.message, "problem");
    }
    this.result.scrollIntoView({ block: "nearest" });
  }
}

function time({ earliest, latest }) {
  if (!latest) return "";
  const end = moment(new Date(Number(latest)));
  if (!earliest) return `before ${end}`;
  return latest - earliest <= exactMilliseconds ? end : `between ${moment(new Date(Number(earliest)))} and ${end}`;
}

function author({ request_id: id, user, cause, plugin }) {
  if (!cause) return undefined;
  const through = plugin && `through the plugin ${plugin}`;
  if (!id) return element("span", { class: "author" }, ", ", through || (cause === "lease" ? "because its lease expired" : "by an unknown author"));
  const link = element("a", { href: `#audit/${new URLSearchParams({ id })}` }, user ?? "an anonymous caller");
  return element("span", { class: "author" }, " by ", link, through && `, ${through}`, cause === "lease" && ", who revoked its lease");
}
