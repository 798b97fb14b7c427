/**
 * Runs the tests of a file one after another, in the order of `ava --serial`. That option would also run only one file
 * at a time. ava loads this module before the test file, in which `ava` then resolves to `queued`.
 */
import { relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import test, { type TestFn } from 'ava';
import { replaceAva } from './resolver.ts';

let hasQueue = false;

/**
 * Declares tests that run one after another. The test file imports it as `ava`. Hooks must be declared together with
 * the tests, so the first test declares them.
 */
export const queued: TestFn = new Proxy(test, {
  apply(declare, self, args) {
    if (!hasQueue) declareQueue();
    hasQueue = true;
    return Reflect.apply(declare, self, args);
  },
});

/** Makes each test wait until the previous one and its teardown have ended. Its `t.timeout` starts after that. */
function declareQueue(): void {
  const starts: (() => void)[] = [];
  test.serial.beforeEach(
    () =>
      new Promise<void>((start) => {
        if (starts.push(start) === 1) start();
      }),
  );
  test.serial.afterEach.always(() => {
    starts.shift();
    starts[0]?.();
  });
}

export default function runSerially(files: readonly string[]): void {
  if (files.includes(relative('.', fileURLToPath(test.meta.file)))) replaceAva(import.meta.url, 'queued');
}
