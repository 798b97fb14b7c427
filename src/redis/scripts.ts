/** Holds each user's scripts, and loads the Lua engine when the first one arrives (X11). */
import type { Clock } from '../base/ports.ts';
import type { User } from '../node/access/user.ts';
import type { LuaEngine, Script } from './lua/engine.ts';

/** The memory of all cached scripts. Clients send a script again when they get NOSCRIPT. */
const CACHE_BYTES_MAX: number = 16 * 1024 * 1024;
const SCRIPT_OVERHEAD_BYTES = 256;

interface UserScripts {
  /** The scripts by their hash, oldest first. */
  readonly bySha: Map<string, Script>;
  bytes: number;
}

export class Scripts {
  /** Null until `loadEngine` has resolved. */
  engine: LuaEngine | null = null;
  readonly #clock: Clock;
  readonly #byUser: Map<string, UserScripts> = new Map();
  #loading: Promise<LuaEngine> | null = null;
  #bytes = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  async loadEngine(): Promise<LuaEngine> {
    this.#loading ??= import('./lua/engine.ts').then(({ LuaEngine }) => LuaEngine.load(this.#clock));
    this.engine = await this.#loading;
    return this.engine;
  }

  /** Returns a script that this node has. */
  get({ name }: User, sha: string): Script | undefined {
    return this.#byUser.get(name)?.bySha.get(sha);
  }

  /** Returns a script, or null if it is unknown. */
  async find(user: User, sha: string): Promise<Script | null> {
    return this.get(user, sha) ?? null;
  }

  /** Adds a script that is not cached. If the cache is full, the user with the most scripts loses the oldest. */
  add({ name }: User, script: Script): void {
    const own = this.#byUser.get(name) ?? { bySha: new Map(), bytes: 0 };
    this.#byUser.set(name, own);
    own.bySha.set(script.sha, script);
    this.#count(own, script, 1);
    while (this.#bytes > CACHE_BYTES_MAX) {
      const largest = this.#byUser.values().reduce((one, other) => (other.bytes > one.bytes ? other : one));
      const oldest = largest.bySha.values().next().value as Script;
      largest.bySha.delete(oldest.sha);
      this.#count(largest, oldest, -1);
    }
  }

  #count(scripts: UserScripts, { source }: Script, sign: number): void {
    const bytes = sign * (source.length + SCRIPT_OVERHEAD_BYTES);
    scripts.bytes += bytes;
    this.#bytes += bytes;
  }

  async flush({ name }: User): Promise<void> {
    this.#bytes -= this.#byUser.get(name)?.bytes ?? 0;
    this.#byUser.delete(name);
  }
}
