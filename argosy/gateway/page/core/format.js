// Numbers and times as people read them. Times are Unix times in seconds, shown in the browser's time zone.

export const now = () => Date.now() / 1000;

const pad = (number) => String(number).padStart(2, "0");
const rounded = (number) => String(Number(number.toFixed(number < 10 ? 1 : 0)));
const DAY = new Intl.DateTimeFormat("en", { month: "short", day: "numeric" });

export const count = (number) => number.toLocaleString("en");
export const plural = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;
export const percent = (fraction) => `${rounded(fraction * 100)}%`;
export const decimal = (number) => String(Number(number.toFixed(2)));
/** With a capital letter, unless it begins with a name such as web@1 or m2. */
export const sentence = (text) => (/^[a-z]+(:? |$)/.test(text) ? text[0].toUpperCase() + text.slice(1) : text);

/** Of events in a second. */
export const rate = (number) => (number > 0 && number < 1 ? `${rounded(number * 60)}/min` : `${rounded(number)}/s`);
export const delay = (seconds) => (seconds < 1 ? `${rounded(seconds * 1000)} ms` : `${rounded(seconds)} s`);

export function bytes(number) {
  const power = Math.max(0, Math.min(4, Math.floor(Math.log2(number || 1) / 10)));
  return `${rounded(number / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

export function duration(seconds) {
  if (seconds < 60) return `${Math.max(0, Math.floor(seconds))} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 2 * 86400) return `${rounded(seconds / 3600)} h`;
  return `${Math.floor(seconds / 86400)} days`;
}

/** For a time that has passed, even if the browser's clock is behind the cluster's. */
export const since = (time) => `${duration(now() - time)} ago`;
/** For a time that may be yet to come. */
export const relative = (time) => (time > now() ? `in ${duration(time - now())}` : since(time));

export const day = (time) => DAY.format(time * 1000);

export function clock(time, withSeconds = true) {
  const date = new Date(time * 1000);
  return [date.getHours(), date.getMinutes(), ...(withSeconds ? [date.getSeconds()] : [])].map(pad).join(":");
}

/** The value of an input of type datetime-local. */
export function localTime(time) {
  const date = new Date(time * 1000);
  return `${date.getFullYear()}-${pad(date.getMonth() + 1)}-${pad(date.getDate())}T${clock(time, false)}`;
}

/** The time of day, with the date unless that is today's. */
export function moment(time, withSeconds = true) {
  const shown = clock(time, withSeconds);
  return localTime(time).slice(0, 10) === localTime(now()).slice(0, 10) ? shown : `${day(time)}, ${shown}`;
}

/** A word of a shell command. */
export const quoted = (word) => (/^[\w@.:/=+-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);
