/**
 * Runs a batch of test files in one of ava's threads, one test after another. Starting a thread, loading src/ and
 * compiling it would otherwise take longer than the tests of most files.
 *
 * ava is given the first file of each batch, and loads this module before it. Within a batch, `ava` resolves to
 * `collect`.
 */
import { relative } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import test, { type Implementation, type Macro } from 'ava';
import { type Group, titlePrefixOf } from './groups.ts';
import { replaceAva } from './resolver.ts';
import { timeFile } from './stopwatch.ts';

type Declare = (title: string, body: Implementation<unknown[]> | Macro<unknown[]>, ...args: unknown[]) => void;

/** The postponed declarations of the batch's tests. ava requires that all are made in one turn of the event loop. */
const declarations: (() => void)[] = [];
let loading = '';

function collector(declare: Declare): Declare {
  return (title, body, ...args) => {
    const file = loading;
    if (file === '') throw new Error(`the test '${title}' must be declared while its file loads`);
    const run: Implementation<[]> = (t) => {
      timeFile(file);
      const ended = Promise.resolve().then(() => (typeof body === 'function' ? body : body.exec)(t, ...args));
      // Without a separate promise, each stack trace would have one line for every later test of the batch.
      return new Promise<void>((resolve, reject) => void ended.then(() => resolve(), reject));
    };
    declarations.push(() => declare(`${titlePrefixOf(file)}${title}`, run));
  };
}

const serial = Object.assign(collector(test.serial), { skip: collector(test.serial.skip) });
/** Declares a clean-up hook, which runs after the entire batch. */
const always = (...hook: [Implementation<[]>]): unknown => declarations.push(() => test.after.always(...hook));
/** Collects the tests of a batch, whose files import it as `ava`. */
export const collect: Declare = Object.assign(serial, { serial, macro: test.macro, after: { always } });

export default async function loadBatch(batches: Group['batches']): Promise<void> {
  const first = relative('.', fileURLToPath(test.meta.file));
  const files = batches.find(([file]) => file === first) ?? [];
  if (files.length < 2) return;
  replaceAva(import.meta.url, 'collect');
  for (loading of files) {
    const { length } = declarations;
    timeFile(loading);
    await import(pathToFileURL(loading).href);
    if (declarations.length === length) throw new Error(`${loading} declares no test`);
  }
  loading = '';
  for (const declare of declarations) declare();
}
