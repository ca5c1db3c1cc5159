// The time range of a view. In the address, `since` is a span such as 6h or a Unix time, and `until` a Unix time.

import { now } from "./format.js";

const UNITS_S = { m: 60, h: 3600, d: 86400 };
const isTime = (text) => /^\d{1,10}$/.test(text ?? "");

function spanSeconds(text) {
  const [, number, unit] = text?.match(/^([1-9]\d{0,3})([mhd])$/) ?? [];
  return number * UNITS_S[unit];
}

/** `{since, until}` of an address; what is missing or invalid becomes the last `usual` span. */
export function rangeOf(query, usual) {
  const since = isTime(query.since) || spanSeconds(query.since) ? query.since : usual;
  const isEnded = isTime(query.until) && !(isTime(since) && Number(query.until) <= Number(since));
  return { since, until: isEnded ? query.until : "" };
}

/** The range in Unix times, as of now. */
export function bounds({ since, until }) {
  const end = until ? Number(until) : now();
  return [isTime(since) ? Number(since) : end - spanSeconds(since), end];
}

/** Filters that show what led to a moment, and what followed. */
export function around(time) {
  const until = Math.ceil(time + 300);
  return { since: String(Math.floor(time - 900)), until: until < now() ? String(until) : "" };
}
