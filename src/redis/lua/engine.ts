/**
 * Runs the Lua scripts of Redis clients within their limits (X11 to X14). It knows nothing about the cluster.
 *
 * A script first runs with only an instruction hook, which is cheap but cannot interrupt C code. If it needs a large
 * heap or calls a library function with risky input, it starts again under a watchdog, which can interrupt anything.
 */
import type { Clock } from '../../base/ports.ts';
import { runLater, runWithTimeout } from '../../io/lua/timers.ts';
import { type Reply, ReplyError, TooLargeError } from '../reply.ts';
import { UserCache } from '../user-cache.ts';
import { Attempt, type Script, type ScriptRun } from './attempt.ts';
import {
  INTERRUPTED,
  NEEDS_WATCHDOG,
  outOfTime,
  SCRIPT_BYTES_MAX,
  SCRIPT_MS_MAX,
  ScriptLimitError,
  STARVED,
  stopped,
  TimeLimit,
} from './limits.ts';
import type { Image } from './machine.ts';
import { Sandbox } from './sandbox.ts';
import { compileInterpreter, type WasmModule } from './wasm.ts';

export type { Script, ScriptRun } from './attempt.ts';

/** The memory of all compiled scripts. Each takes 50 to 250 KiB, and one that is dropped is compiled again. */
const IMAGES_BYTES_MAX = 16 * 1024 * 1024;
const IDLE_MS = 30_000;
/** The watchdog fires this long after the time limit, so that the hook normally stops the script first. */
const WATCHDOG_GRACE_MS = 20;

export class LuaEngine {
  readonly #module: WasmModule;
  readonly #clock: Clock;
  readonly #watchdog: typeof runWithTimeout;
  /** The compiled scripts. Null stands for a script that compiles, but exceeds the small heap. */
  #images: UserCache<Image | null> = new UserCache(IMAGES_BYTES_MAX);
  #sandbox: Sandbox | null = null;
  #usedAtMs = 0;
  #hasIdleTimer = false;

  private constructor(module: WasmModule, clock: Clock, watchdog: typeof runWithTimeout) {
    this.#module = module;
    this.#clock = clock;
    this.#watchdog = watchdog;
  }

  /** Creates an engine. The default `watchdog` uses real time, so a simulated `clock` needs another one. */
  static async load(clock: Clock, watchdog: typeof runWithTimeout = runWithTimeout): Promise<LuaEngine> {
    return new LuaEngine(await compileInterpreter(), clock, watchdog);
  }

  /** Returns Redis's error if the script does not compile, otherwise null. Like `run`, it may throw STARVED. */
  compile(user: string, script: Script, limit: TimeLimit = new TimeLimit()): ReplyError | null {
    try {
      const image = this.#imageOf(user, script, limit);
      return image instanceof ReplyError ? image : null;
    } catch (error) {
      return this.#abandon(error);
    }
  }

  /**
   * Runs a script, and compiles it first if necessary. An ordinary error of the script is returned as a ReplyError.
   *
   * @throws ScriptLimitError after a limit or a trap. The caller must then discard the script's writes.
   */
  run(run: ScriptRun): Reply {
    let attempt: Attempt | undefined;
    try {
      const image = this.#imageOf(run.user, run.script, run.limit);
      if (image instanceof ReplyError) return image;
      return this.#complete(run.user, run.limit, (sandbox) => {
        const isRepeated = attempt !== undefined;
        // An attempt that a pause of the node has interrupted keeps the work of its earlier slices.
        if (isRepeated && !(run.journal?.hasWatchdog && run.journal.canResume)) {
          run.restart();
          run.journal?.restart();
        }
        const next = new Attempt(run, this.#clock, isRepeated || run.journal?.hasWatchdog === true);
        attempt = next;
        return next.hasWatchdog ? this.#watch(() => sandbox.run(next, image)) : sandbox.run(next, image);
      });
    } catch (error) {
      throw attempt?.callFailure === undefined ? this.#abandon(error) : attempt.callFailure.error;
    }
  }

  #imageOf(user: string, { sha, source }: Script, limit: TimeLimit): Image | null | ReplyError {
    const cached = this.#images.get(user, sha);
    if (cached !== undefined) return cached;
    if (source.length > SCRIPT_BYTES_MAX) {
      return new TooLargeError(
        `the script has ${source.length} bytes, but the limit is ${SCRIPT_BYTES_MAX}; pass data in ARGV`,
      );
    }
    if (source.startsWith('#!'))
      return new ReplyError(
        "ERR Error compiling script (new function): keyval does not support a '#!lua' line or its flags; remove the first line, and use EVAL_RO instead of the flag no-writes",
      );
    const image = this.#complete(user, limit, (sandbox) => this.#watch(() => sandbox.compile(source)));
    if (image instanceof ReplyError) return image;
    this.#images.set(user, sha, image, image?.reduce((sum, { bytes }) => sum + bytes.length, 0) ?? 0);
    return image;
  }

  /** Runs `task` within `limit`, and again if it needs a watchdog or a pause of the node has interrupted it. */
  #complete<T>(user: string, limit: TimeLimit, task: (sandbox: Sandbox) => T): T {
    for (;;) {
      // Creating and erasing the interpreter do not count as the script's time.
      this.#sandbox ??= new Sandbox(this.#module);
      this.#sandbox.assignTo(user);
      this.#armIdleTimer();
      this.#usedAtMs = this.#clock.monotonicMs();
      limit.start(this.#usedAtMs);
      try {
        if (limit.isExceeded(this.#usedAtMs)) throw outOfTime();
        return task(this.#sandbox);
      } catch (error) {
        if (error === NEEDS_WATCHDOG) continue;
        if (error !== INTERRUPTED) throw error;
      } finally {
        limit.stop(this.#clock.monotonicMs());
      }
      limit.excuseInterruption();
    }
  }

  #watch<T>(task: () => T): T {
    const result = this.#watchdog(SCRIPT_MS_MAX + WATCHDOG_GRACE_MS, task);
    if (result !== undefined) return result.value;
    // The interpreter may have used memory without recording it for erasure.
    this.#sandbox = null;
    throw INTERRUPTED;
  }

  /** Returns the error to report after a limit or a trap. A trap also drops the interpreter. */
  #abandon(error: unknown): ScriptLimitError {
    if (error === STARVED) throw error;
    if (error instanceof ScriptLimitError) return error;
    this.#sandbox = null;
    const reason = error instanceof Error ? error.message : String(error);
    return stopped(`crashed the Lua interpreter (${reason})`, 'check it for deep recursion, also in patterns');
  }

  /** Drops the interpreter and the compiled scripts when they are idle, because their memory never shrinks. */
  #armIdleTimer(): void {
    if (this.#hasIdleTimer) return;
    this.#hasIdleTimer = true;
    runLater(IDLE_MS, () => {
      this.#hasIdleTimer = false;
      if (this.#clock.monotonicMs() - this.#usedAtMs < IDLE_MS) return this.#armIdleTimer();
      this.#sandbox = null;
      this.#images = new UserCache(IMAGES_BYTES_MAX);
    });
  }
}
