// Numbers, sizes and times as people read them.

const decimal = new Intl.NumberFormat("en-US");

export function count(number) {
  return decimal.format(Number(number ?? 0));
}

/** A rate: precise while it is small. */
export function rate(number) {
  if (number === 0) return "0";
  if (number < 10) return number.toFixed(1);
  return decimal.format(Math.round(number));
}

export function size(bytes) {
  let value = Number(bytes ?? 0);
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let unit = 0;
  while (value >= 1024 && unit < units.length - 1) {
    value /= 1024;
    unit += 1;
  }
  return `${unit === 0 || value >= 100 ? Math.round(value) : value.toFixed(1)} ${units[unit]}`;
}

export function microseconds(value) {
  if (value < 1) return "under 1 µs";
  if (value < 1000) return `${Math.round(value)} µs`;
  if (value < 10_000) return `${(value / 1000).toFixed(1)} ms`;
  if (value < 1_000_000) return `${Math.round(value / 1000)} ms`;
  return `${(value / 1_000_000).toFixed(1)} s`;
}

export function seconds(value) {
  const total = Number(value ?? 0);
  if (total < 120) return `${total} s`;
  if (total < 7200) return `${Math.round(total / 60)} min`;
  if (total < 172_800) return `${Math.round(total / 3600)} h`;
  return `${Math.round(total / 86_400)} d`;
}

/** The time of day in the browser's zone. */
export function clock(date) {
  const parts = [date.getHours(), date.getMinutes(), date.getSeconds()];
  return parts.map((part) => String(part).padStart(2, "0")).join(":");
}

/** Date and time in the browser's zone. */
export function moment(date) {
  const parts = [date.getFullYear(), date.getMonth() + 1, date.getDate()];
  return `${parts.map((part) => String(part).padStart(2, "0")).join("-")} ${clock(date)}`;
}

/** An id of a member or lease, which JSON has as a decimal text, as moonctl prints it. */
export function hex(id) {
  return BigInt.asUintN(64, BigInt(id ?? 0)).toString(16);
}

export function plural(number, word) {
  return `${count(number)} ${word}${Number(number) === 1 ? "" : "s"}`;
}
