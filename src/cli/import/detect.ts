/**
 * Detects the format of an input from its start. In JSON the first entry decides, so the result does not depend on how
 * a pipe delivers the bytes. Anything that is not recognised is NDJSON, whose reader reports each invalid line.
 */
import { basename } from 'node:path';
import { isAssignment } from './env.ts';
import { InputError } from './input-error.ts';
import { isEntry, type JsonValue, TruncatedJsonError, visitJson } from './json-values.ts';
import type { InputFormat } from './options.ts';
import { hasSeparator, isHeader, normalizeName, SEPARATOR_LINE } from './table-layout.ts';

/** The number of leading characters examined to detect the format of input that does not start with JSON. */
export const SAMPLE_LENGTH = 65_536;

const JSON_START = /\s*(?:\[\s*)?\{\s*"|\s*\[\s*["\]]/y;
/** Matches an empty object, or one that starts with a comment. Neither can be a row. */
const EMPTY_OR_COMMENTED_OBJECT = /^\s*\{\s*(?:\}\s*$|\/[/*])/;
/** Matches the normalised names that mark an object as a row, and so not as a flat object of keys and values. */
const ROW_MEMBER = /^(key|value)(64|base64)?$/;
const FORMAT_BY_MEMBER: ReadonlyMap<string, InputFormat> = new Map([
  ['flags', 'consul'],
  ['modifyindex', 'consul'],
  ['createrevision', 'etcd'],
  ['modrevision', 'etcd'],
  ['revision', 'listing'],
  ['keybase64', 'listing'],
  ['valuebase64', 'listing'],
]);

/**
 * Returns the format of the input that starts with `head`, or null if more text is needed.
 * `isFinal` means that no more text will be supplied; the result is then never null.
 */
export function detectFormat(head: string, path: string, isFinal: boolean): InputFormat | null {
  if (startsJson(head, 0)) return detectJson(head, isFinal);
  const sample = head.slice(0, SAMPLE_LENGTH);
  const named = formatOfName(basename(path));
  const start = named === null ? findJsonBelowTitle(sample) : -1;
  if (start >= 0) return detectJson(head.slice(start), isFinal);
  if (!isFinal && head.length < SAMPLE_LENGTH) return null;
  const lines = sample.split(/[\r\n]+/).filter((line) => !/^\s*(#\s|#?$)/.test(line));
  const first = lines.find((line) => !line.trimStart().startsWith('#')) ?? '';
  if (SEPARATOR_LINE.test(first) && !isAssignment(lines[lines.indexOf(first) + 1] ?? first)) return 'csv';
  if (named !== null) return named;
  if (EMPTY_OR_COMMENTED_OBJECT.test(sample)) return 'json';
  if (isAssignment(first)) return 'env';
  if (lines.some(isHeader)) return 'csv';
  if (/^\s*[[{]/.test(first)) return 'ndjson';
  if (lines.some(isAssignment)) return 'env';
  return lines.some(hasSeparator) ? 'csv' : 'ndjson';
}

function formatOfName(name: string): InputFormat | null {
  // Spreadsheets save any separator under either extension, so the header row decides which one it is.
  if (/\.[ct]sv$/i.test(name)) return 'csv';
  return /^\.env\.|\.env$/i.test(name) ? 'env' : null;
}

function startsJson(text: string, offset: number): boolean {
  JSON_START.lastIndex = offset;
  return JSON_START.test(text);
}

/**
 * Returns the offset of the first line that starts JSON, or -1 if there is none or it may be part of a quoted field or
 * value.
 */
function findJsonBelowTitle(sample: string): number {
  for (const { 0: line, index } of sample.matchAll(/[^\r\n]+/g)) {
    if (/^\s*[[{]/.test(line) && startsJson(sample, index)) return index;
    if (isHeader(line) || (isAssignment(line) && /=\s*(?:'[^']*|"[^"]*)$/.test(line))) return -1;
  }
  return -1;
}

/** Stops the parser as soon as the result is known. */
class Detection {
  readonly format: InputFormat | null;

  constructor(format: InputFormat | null) {
    this.format = format;
  }
}

function detectJson(text: string, isFinal: boolean): InputFormat | null {
  const names: string[] = [];
  const mayBeFlat = (): boolean => /^\s*\{/.test(text) && !names.some((name) => ROW_MEMBER.test(name));
  let hasStrings = false;
  const onStart = ({ type, parent, name: exactName, start }: JsonValue): void => {
    if (parent?.type !== 'object' || !isEntry(parent)) return;
    const name = normalizeName(exactName);
    const isList = name === 'kvs' && (type === 'array' || type === 'null');
    if (isList || (name === 'header' && /^\{\s*"cluster_id"/.test(text.slice(start, start + 64))))
      throw new Detection('etcd');
    names.push(name);
  };
  const onEnd = (value: JsonValue): void => {
    if (!isEntry(value)) return;
    if (value.type === 'string') hasStrings = true;
    // If more text follows an object that is not a row, the object is an invalid line of NDJSON.
    else if (mayBeFlat() && text.slice(value.end).trim() === '') throw new Detection(isFinal ? 'json' : null);
    else throw new Detection(formatOfEntry(names));
  };
  try {
    // The member that identifies the format may follow an invalid string, which that format's reader then reports.
    visitJson(text, { onStart, onEnd, skipsStringErrors: true });
    if (!isFinal) return null;
  } catch (error) {
    if (error instanceof Detection) return error.format;
    if (!(error instanceof InputError)) throw error;
    if (!isFinal && error instanceof TruncatedJsonError) return null;
    // The reader of flat objects can name the line of a syntax error in an object that is indented or the only line.
    if (mayBeFlat() && /^\s*\{[ \t]*[\r\n]/.test(text)) return 'json';
    if (mayBeFlat() && !/[\r\n]/.test(text.trim())) return isFinal ? 'json' : null;
  }
  // An HTTP listing without `?values` is an array of strings.
  return hasStrings && names.length === 0 ? 'listing' : formatOfEntry(names);
}

function formatOfEntry(names: readonly string[]): InputFormat {
  if (!names.some((name) => name.startsWith('key'))) return 'ndjson';
  // An HTTP listing shows only the size (`bytes`) of a large value.
  if (names.includes('bytes') && names.length === 2) return 'listing';
  return names.map((name) => FORMAT_BY_MEMBER.get(name)).find(Boolean) ?? 'ndjson';
}
