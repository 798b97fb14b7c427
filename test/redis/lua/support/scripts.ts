/** Runs scripts on an engine whose clock stands still, so that a slow machine cannot exceed the time limit. */
import { hash } from 'node:crypto';
import { LuaEngine, type Script, type ScriptRun } from '../../../../src/redis/lua/engine.ts';
import { STARVED, TimeLimit } from '../../../../src/redis/lua/limits.ts';
import type { Reply } from '../../../../src/redis/reply.ts';

/** Loads an engine that does not depend on real time. */
export function loadEngine(monotonicMs: () => number): Promise<LuaEngine> {
  return LuaEngine.load({ monotonicMs, unixMs: () => 0 }, (_, task) => ({ value: task() }));
}

export const engine: LuaEngine = await loadEngine(() => 0);

export function scriptOf(source: string): Script {
  return { sha: hash('sha1', Buffer.from(source, 'latin1')), source };
}

/** Describes a run in which every command replies with its own arguments. */
export function runOf(source: string, overrides: Partial<ScriptRun> = {}): ScriptRun {
  const defaults = {
    user: 'default',
    keys: [],
    args: [],
    seed: 0x330e,
    limit: new TimeLimit(),
    restart: () => undefined,
  };
  return { ...defaults, script: scriptOf(source), call: (args) => args, ...overrides };
}

/** Repeats a starved run, as the gateway does. */
export function untilFinished(run: (limit: TimeLimit) => Reply): Reply {
  for (let limit = new TimeLimit(); ; limit = limit.forNextRun(false))
    try {
      return run(limit);
    } catch (error) {
      if (error !== STARVED) throw error;
    }
}

export function evaluate(source: string, overrides: Partial<ScriptRun> = {}): Reply {
  return engine.run(runOf(source, overrides));
}
