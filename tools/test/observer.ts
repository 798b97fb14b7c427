/**
 * Follows the events of one ava process. It prints each failure immediately, because ava prints the details only after
 * the last file, and reports the result of each file when its thread has ended.
 */
import { availableParallelism, loadavg } from 'node:os';
import { relative } from 'node:path';
import { BATCH_MARK, titlePrefixOf } from './groups.ts';
import { LoopDelay } from './loop-delay.ts';
import type { Result } from './results.ts';
import { findSkips, skipFailures } from './skips.ts';

/** The fields of ava's events that are used here. Its own types omit several events. */
export interface AvaEvent {
  readonly type: string;
  readonly testFile?: string;
  readonly title?: string;
  readonly skip?: boolean;
  readonly knownFailing?: boolean;
  readonly forcedExit?: boolean;
  readonly err?: { readonly stack?: string; readonly formattedDetails?: readonly object[] };
}

/** The failures that belong to no single test, and therefore count for every file of the thread. */
const THREAD_FAILURE =
  /^(hook-failed|uncaught-exception|unhandled-rejection|internal-error|process-exit|missing-ava-import)$/;

interface FileResult extends Result {
  passed: number;
  readonly failures: string[];
}

export class ThreadObserver {
  readonly delay: LoopDelay = new LoopDelay();
  /** True from the declaration of the tests to the end of the thread. */
  isRunning = false;
  readonly #results: readonly FileResult[];
  readonly #print: (text: string) => void;
  #unfinishedTests = 0;
  #runningTests = 0;
  #hasThreadFailed = false;

  constructor(files: readonly string[], print: (text: string) => void = console.log) {
    this.#results = files.map((name) => ({ name, passed: 0, failures: [] }));
    this.#print = print;
  }

  /** Returns the results of the thread's files after its last event, and otherwise none. */
  onEvent(event: AvaEvent): readonly Result[] {
    const { type, title = '' } = event;
    if (type === 'selected-test') {
      this.isRunning = true;
      if (event.skip) this.#resultOf(title).failures.push(...skipFailures(findSkips(`- [skip] ${title}`)));
      else this.#unfinishedTests += 1;
    } else if (type === 'test-register-log-reference') {
      // ava emits this event when a test starts.
      if (this.#runningTests++ === 0) this.delay.reset();
    } else if (type === 'test-passed' || type === 'test-failed') {
      this.#runningTests -= 1;
      this.#unfinishedTests -= 1;
      if (type === 'test-passed' && !event.knownFailing) this.#resultOf(title).passed += 1;
      else this.#fail([this.#resultOf(title)], title, event);
    } else if (THREAD_FAILURE.test(type)) {
      this.#hasThreadFailed = true;
      this.#fail(this.#results, `${type.replaceAll('-', ' ')} ${title}`.trim(), event);
    } else if (type === 'worker-finished' || type === 'worker-failed') {
      const isComplete =
        type === 'worker-finished' && !event.forcedExit && this.isRunning && this.#unfinishedTests === 0;
      if (!isComplete && !this.#hasThreadFailed)
        this.#fail(this.#results, 'the thread timed out, crashed or declared no test', event);
      this.isRunning = false;
      return this.#results;
    }
    return [];
  }

  /**
   * Returns the result of a test's file. In a batch, the longest prefix wins, because a file may be named like a
   * folder.
   */
  #resultOf(title: string): FileResult {
    const matching = this.#results.filter(({ name }) => title.startsWith(titlePrefixOf(name)));
    return (matching.sort((one, other) => other.name.length - one.name.length)[0] ?? this.#results[0]) as FileResult;
  }

  #fail(results: readonly FileResult[], title: string, { testFile = '', err }: AvaEvent): void {
    const load = `load ${loadavg()[0]?.toFixed(1)} on ${availableParallelism()} cores`;
    const failure = `${title} (${load}, longest event-loop delay ${this.delay.longestMs()} ms)`;
    for (const { name, failures } of results) failures.push(failure.replace(titlePrefixOf(name), ''));
    const lines = [
      title.startsWith(BATCH_MARK) ? failure : `${relative('.', testFile)}: ${failure}`,
      ...(err?.formattedDetails ?? []).flatMap(Object.values),
      err?.stack,
    ];
    this.#print(lines.join('\n').replace(/^/gm, '    │ '));
  }
}
