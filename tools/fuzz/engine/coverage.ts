/**
 * Accumulates the code coverage of a fuzzing run. V8 reports nested ranges and omits a range whose count equals its
 * parent's, so ranges cannot be compared between snapshots. Coverage is therefore tracked per source character, with
 * inner ranges overriding outer ones, and a character that runs for the first time is new coverage. For reports, a
 * block is the text between two adjacent range boundaries.
 */

import type { Profiler } from 'node:inspector';
import { copyInto } from '../../../src/base/arrays.ts';
import type { ScriptCoverage } from './tracer.ts';

const UNKNOWN = 0;
const RAN = 1;
const DID_NOT_RUN = 2;
const SIGNATURES_MAX = 100_000;

export interface FileCoverage {
  readonly path: string;
  readonly covered: number;
  readonly blocks: number;
}

class File {
  reached: Uint8Array = new Uint8Array(0);
  painted: Uint8Array = new Uint8Array(0);
  readonly edges: Set<number> = new Set();
  /**
   * The coverage results seen so far, each encoded as a string that names a function and the blocks of it that ran. A
   * result that is already in this set cannot contain new coverage.
   */
  readonly signatures: Set<string> = new Set();

  grow(length: number): void {
    if (length <= this.reached.length) return;
    this.reached = copyInto(new Uint8Array(length * 2), this.reached);
    this.painted = copyInto(new Uint8Array(length * 2), this.painted);
  }
}

export class Coverage {
  readonly #files: Map<string, File> = new Map();

  /** Returns whether the coverage snapshot `taken` includes any code that has not run before. */
  hasNewCode(taken: readonly ScriptCoverage[]): boolean {
    return taken.some((script) => this.#paint(script, false));
  }

  /** Adds the coverage snapshot `taken` to the total. Returns true if the snapshot included new code. */
  add(taken: readonly ScriptCoverage[]): boolean {
    let isNew = false;
    for (const script of taken) if (this.#paint(script, true)) isNew = true;
    return isNew;
  }

  #paint({ path, functions }: ScriptCoverage, records: boolean): boolean {
    const file = this.#file(path);
    const inner = functions.filter((one) => !isModule(one) && hasBlockCounts(one));
    if (!inner.some((one) => !file.signatures.has(signatureOf(one)))) return false;
    for (const one of inner) {
      for (const { startOffset, endOffset, count } of one.ranges) {
        file.grow(endOffset);
        file.painted.fill(count > 0 ? RAN : DID_NOT_RUN, startOffset, endOffset);
        if (records) file.edges.add(startOffset).add(endOffset);
      }
      if (records && file.signatures.size < SIGNATURES_MAX) file.signatures.add(signatureOf(one));
    }
    const bodies = inner.map(({ ranges }) => ranges[0] as Profiler.CoverageRange);
    let isNew = false;
    for (const { startOffset, endOffset } of bodies)
      if (compareRange(file, startOffset, endOffset, records)) isNew = true;
    for (const { startOffset, endOffset } of bodies) file.painted.fill(UNKNOWN, startOffset, endOffset);
    return isNew;
  }

  #file(path: string): File {
    let file = this.#files.get(path);
    if (file === undefined) {
      file = new File();
      this.#files.set(path, file);
    }
    return file;
  }

  /** Adds the coverage of `other` to this one. */
  join(other: Coverage): void {
    for (const [path, theirs] of other.#files) {
      const file = this.#file(path);
      file.grow(theirs.reached.length);
      for (const edge of theirs.edges) file.edges.add(edge);
      for (let at = 0; at < theirs.reached.length; at += 1)
        if (theirs.reached[at] !== UNKNOWN && file.reached[at] !== RAN) file.reached[at] = theirs.reached[at] as number;
    }
  }

  byFile(): FileCoverage[] {
    return [...this.#files]
      .map(([path, file]) => ({ path, ...countBlocks(file) }))
      .filter(({ blocks }) => blocks > 0)
      .sort((a, b) => (a.path < b.path ? -1 : 1));
  }

  total(): { readonly covered: number; readonly blocks: number } {
    const files = this.byFile();
    const sum = (of: 'covered' | 'blocks'): number => files.reduce((total, file) => total + file[of], 0);
    return { covered: sum('covered'), blocks: sum('blocks') };
  }
}

/** Returns true for a module's top-level code, which runs only once, when the module is loaded. */
function isModule({ functionName, ranges }: ScriptCoverage['functions'][number]): boolean {
  return functionName === '' && ranges[0]?.startOffset === 0;
}

/**
 * Returns false if a function ran but V8 has no per-block counts for it. The whole function would then look covered.
 */
function hasBlockCounts({ isBlockCoverage, ranges }: Profiler.FunctionCoverage): boolean {
  return isBlockCoverage || ranges[0]?.count === 0;
}

/** Returns a string that identifies a function and which of its ranges ran. */
function signatureOf({ ranges }: Profiler.FunctionCoverage): string {
  let name = '';
  for (const { startOffset, endOffset, count } of ranges) name += `${startOffset}${count > 0 ? '+' : '-'}${endOffset} `;
  return name;
}

function compareRange(file: File, start: number, end: number, records: boolean): boolean {
  const { reached, painted } = file;
  let isNew = false;
  for (let at = start; at < end; at += 1) {
    if (reached[at] === RAN) continue;
    if (painted[at] === RAN) isNew = true;
    if (records) reached[at] = painted[at] as number;
    else if (isNew) return true;
  }
  return isNew;
}

function countBlocks(file: File): { covered: number; blocks: number } {
  const edges = [...file.edges].sort((a, b) => a - b);
  let covered = 0;
  let blocks = 0;
  for (const start of edges.slice(0, -1)) {
    const state = file.reached[start];
    if (state !== UNKNOWN) blocks += 1;
    if (state === RAN) covered += 1;
  }
  return { covered, blocks };
}
