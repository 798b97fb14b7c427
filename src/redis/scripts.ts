/** Holds each user's scripts, and loads the Lua engine when the first one arrives (X11). */
import { hash } from 'node:crypto';
import type { Clock } from '../base/ports.ts';
import type { User } from '../node/access/user.ts';
import { bytesOf } from './execution/native-keys.ts';
import type { LuaEngine, Script } from './lua/engine.ts';
import type { OtherNodes } from './other-nodes.ts';
import { UserCache } from './user-cache.ts';

/** The memory of all cached scripts. Clients send a script again when they get NOSCRIPT. */
const CACHE_BYTES_MAX: number = 16 * 1024 * 1024;
const SHA = /^[0-9a-f]{40}$/;

type Owner = Pick<User, 'name'>;

export class Scripts {
  /** Null until `loadEngine` has resolved. */
  engine: LuaEngine | null = null;
  readonly #clock: Clock;
  readonly #others: Pick<OtherNodes, 'queryAll'>;
  readonly #cache: UserCache<Script> = new UserCache(CACHE_BYTES_MAX);
  #loading: Promise<LuaEngine> | null = null;
  /** Counts the flushes, so that a script that was in flight during one is not cached again. */
  #flushes = 0;

  constructor(clock: Clock, others: Pick<OtherNodes, 'queryAll'>) {
    this.#others = others;
    this.#clock = clock;
  }

  async loadEngine(): Promise<LuaEngine> {
    this.#loading ??= import('./lua/engine.ts').then(({ LuaEngine }) => LuaEngine.load(this.#clock));
    this.engine = await this.#loading;
    return this.engine;
  }

  /** Returns a script that this node has. */
  get({ name }: Owner, sha: string): Script | undefined {
    return this.#cache.get(name, sha);
  }

  /** Returns a script that this node or another has (X15), or null if it is unknown. */
  async find(user: Owner, sha: string): Promise<Script | null> {
    const own = this.get(user, sha);
    if (own !== undefined || !SHA.test(sha)) return own ?? null;
    const flushes = this.#flushes;
    const replies = this.#others.queryAll({ action: 'get-script', user: user.name, id: sha });
    const script = await new Promise<Script | null>((resolve, reject) => {
      const check = (source: unknown): void => {
        const fetched = typeof source === 'string' && { sha: hash('sha1', bytesOf(source)), source };
        if (fetched && fetched.sha === sha) resolve(fetched);
      };
      Promise.all(replies.map((reply) => reply.then(check))).then(() => resolve(null), reject);
    });
    if (script !== null && flushes === this.#flushes) this.add(user, script);
    return script;
  }

  add({ name }: Owner, script: Script): void {
    this.#cache.set(name, script.sha, script, script.source.length);
  }

  /** Removes a user's scripts from this node. */
  forget({ name }: Owner): void {
    this.#flushes += 1;
    this.#cache.clear(name);
  }

  /** Removes a user's scripts from all nodes that can be reached. */
  async flush(user: Owner): Promise<void> {
    this.forget(user);
    await Promise.all(this.#others.queryAll({ action: 'flush-scripts', user: user.name, id: '' }));
  }
}
