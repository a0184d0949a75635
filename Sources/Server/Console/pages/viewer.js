// What the user who has signed in may see.

import { after, compare, fromBase64, isOpen, prefixEnd, startsWith } from "./bytes.js";
import { call, session } from "./gateway.js";

const everything = [{ key: Uint8Array.of(0), end: Uint8Array.of(0) }];

export const viewer = {
  /** Set while the server could not be asked. */
  isUnknown: false,
  isAdministrator: false,
  /** Disjoint ranges in ascending order. */
  readable: everything,
  /** Until the server has named the prefixes, every value counts as secret. */
  secrets: [new Uint8Array()],

  async load() {
    Object.assign(this, { isAdministrator: false, readable: everything, secrets: [new Uint8Array()] });
    const answer = await call("console/viewer");
    this.isAdministrator = answer.administrator === true;
    this.readable = (answer.readable ?? []).map((range) => ({ key: fromBase64(range.key), end: fromBase64(range.range_end) }));
    this.secrets = (answer.secret_prefixes ?? []).map(fromBase64);
  },

  /** Why a view is empty for a user who is not an administrator. */
  get notice() {
    return session.user ? "Only administrators see this." : "Only administrators see this. Sign in, or open the console on the member's own machine.";
  },

  isSecret(key) {
    return this.secrets.some((prefix) => startsWith(key, prefix));
  },

  /** The parts of a prefix that the user may read. */
  within(prefix) {
    const [first, last] = [prefix.length ? prefix : Uint8Array.of(0), prefixEnd(prefix)];
    return this.readable
      .map(({ key, end }) => ({
        key: compare(key, first) > 0 ? key : first,
        end: isOpen(last) || (!isOpen(end) && compare(end, last) < 0) ? end : last,
      }))
      .filter(({ key, end }) => isOpen(end) || compare(key, end) < 0);
  },

  mayReadAll(prefix) {
    const [part] = this.within(prefix);
    return part !== undefined && compare(part.end, prefixEnd(prefix)) === 0 && compare(part.key, prefix.length ? prefix : Uint8Array.of(0)) === 0;
  },

  mayRead(key) {
    return this.within(key).some((part) => compare(part.key, key) === 0 && (isOpen(part.end) || compare(after(key), part.end) <= 0));
  },

  /** The readable ranges that are whole prefixes. */
  get prefixes() {
    return this.readable.filter(({ key, end }) => compare(prefixEnd(key), end) === 0).map(({ key }) => key);
  },

  /** Where the user starts: in its only prefix, or at the top. */
  get home() {
    return this.readable.length === 1 ? (this.prefixes[0] ?? new Uint8Array()) : new Uint8Array();
  },
};
