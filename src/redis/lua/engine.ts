/**
 * Runs the Lua scripts of Redis clients within their limits (X11 to X14). It knows nothing about the cluster.
 *
 * A script first runs with only an instruction hook, which is cheap but cannot interrupt C code. If it needs a large
 * heap or calls a library function with risky input, it starts again under a watchdog, which can interrupt anything.
 */
import type { Clock } from '../../base/ports.ts';
import { runLater, runWithTimeout } from '../../io/lua/timers.ts';
import { type Reply, ReplyError } from '../reply.ts';
import { Attempt, type Script, type ScriptRun } from './attempt.ts';
import { NEEDS_WATCHDOG, outOfTime, SCRIPT_BYTES_MAX, SCRIPT_MS_MAX, ScriptLimitError, stopped } from './limits.ts';
import { Sandbox } from './sandbox.ts';
import { compileInterpreter, type WasmModule } from './wasm.ts';

export type { Script, ScriptRun } from './attempt.ts';

const INSTANCES_MAX = 8;
const IDLE_MS = 30_000;
/** The watchdog fires this long after the deadline, so that the hook normally stops the script first. */
const WATCHDOG_GRACE_MS = 20;

interface Instance {
  readonly sandbox: Sandbox;
  usedMs: number;
}

export class LuaEngine {
  readonly #module: WasmModule;
  readonly #clock: Clock;
  readonly #watchdog: typeof runWithTimeout;
  /** Each user has a separate instance, so that a memory bug in Lua cannot reveal another user's data (X11). */
  readonly #instances = new Map<string, Instance>();
  #hasIdleTimer = false;

  private constructor(module: WasmModule, clock: Clock, watchdog: typeof runWithTimeout) {
    this.#module = module;
    this.#clock = clock;
    this.#watchdog = watchdog;
  }

  /** The default `watchdog` uses real time, so a simulated `clock` needs another one. */
  static async load(clock: Clock, watchdog: typeof runWithTimeout = runWithTimeout): Promise<LuaEngine> {
    return new LuaEngine(await compileInterpreter(), clock, watchdog);
  }

  /** Creates the user's instance if there is none. Call it before setting a deadline, because it can be slow. */
  warmUp(user: string): void {
    if (!this.#instances.has(user)) this.#sandboxOf(user, this.#clock.monotonicMs());
  }

  /** Returns Redis's error if the script does not compile, otherwise null. */
  compile(user: string, script: Script): ReplyError | null {
    this.warmUp(user);
    const nowMs = this.#clock.monotonicMs();
    try {
      return this.#compile(this.#sandboxOf(user, nowMs), script, nowMs + SCRIPT_MS_MAX);
    } catch (error) {
      return this.#abandon(user, error);
    }
  }

  /**
   * Runs a script, and compiles it first if necessary. An ordinary error of the script is returned as a ReplyError.
   *
   * @throws ScriptLimitError after a limit or a trap. The caller must then discard the script's writes.
   */
  run(run: ScriptRun): Reply {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= run.deadlineMs) throw outOfTime();
    const sandbox = this.#sandboxOf(run.user, nowMs);
    let attempt = new Attempt(run, this.#clock, false);
    try {
      try {
        return this.#compile(sandbox, run.script, run.deadlineMs) ?? sandbox.run(attempt);
      } catch (error) {
        if (error !== NEEDS_WATCHDOG) throw error;
      }
      run.restart();
      attempt = new Attempt(run, this.#clock, true);
      return this.#watch(run.deadlineMs, () => sandbox.run(attempt));
    } catch (error) {
      throw attempt.callFailure === undefined ? this.#abandon(run.user, error) : attempt.callFailure.error;
    }
  }

  #compile(sandbox: Sandbox, script: Script, deadlineMs: number): ReplyError | null {
    if (sandbox.has(script)) return null;
    const { length } = script.source;
    if (length <= SCRIPT_BYTES_MAX) return this.#watch(deadlineMs, () => sandbox.compile(script));
    return new ReplyError(
      `ERR the script has ${length} bytes, but the limit is ${SCRIPT_BYTES_MAX}; pass data in ARGV`,
    );
  }

  #watch<T>(deadlineMs: number, task: () => T): T {
    const result = this.#watchdog(deadlineMs - this.#clock.monotonicMs() + WATCHDOG_GRACE_MS, task);
    if (result === undefined) throw outOfTime();
    return result.value;
  }

  /** Drops the instance after a limit or a trap, which also releases its memory, and returns the error to report. */
  #abandon(user: string, error: unknown): ScriptLimitError {
    this.#instances.delete(user);
    if (error instanceof ScriptLimitError) return error;
    const reason = error instanceof Error ? error.message : String(error);
    return stopped(`crashed the Lua interpreter (${reason})`, 'check it for deep recursion, also in patterns');
  }

  #sandboxOf(user: string, nowMs: number): Sandbox {
    let instance = this.#instances.get(user);
    if (instance === undefined) {
      if (this.#instances.size >= INSTANCES_MAX) this.#dropLeastRecent();
      instance = { sandbox: new Sandbox(this.#module), usedMs: nowMs };
      this.#instances.set(user, instance);
      this.#armIdleTimer();
    }
    instance.usedMs = nowMs;
    return instance.sandbox;
  }

  #dropLeastRecent(): void {
    const [user] = [...this.#instances].reduce((a, b) => (b[1].usedMs < a[1].usedMs ? b : a));
    this.#instances.delete(user);
  }

  /** Drops idle instances from time to time, because the memory of an instance never shrinks. */
  #armIdleTimer(): void {
    if (this.#hasIdleTimer || this.#instances.size === 0) return;
    this.#hasIdleTimer = true;
    runLater(IDLE_MS, () => {
      const oldestMs = this.#clock.monotonicMs() - IDLE_MS;
      for (const [user, { usedMs }] of this.#instances) if (usedMs <= oldestMs) this.#instances.delete(user);
      this.#hasIdleTimer = false;
      this.#armIdleTimer();
    });
  }
}
