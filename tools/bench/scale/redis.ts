/** A Redis primary with two replicas, for the scale benchmark. The servers save a dump only when they stop. */
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { untilIdle } from '../../proc.ts';
import { RedisServer } from '../../redis.ts';
import { until } from '../../until.ts';
import type { DataSet } from '../store/data-set.ts';
import { fillRedis } from '../store/systems.ts';
import { type Place, STEP_TIMEOUT_MS, type System } from './system.ts';

/** By default, Redis waits 5 s for further replicas, and drops a replica that falls behind during an import. */
const ARGS = ['--repl-diskless-sync-delay', '0', '--client-output-buffer-limit', 'replica 0 0 0'];

export class RedisSystem implements System {
  readonly name = 'redis';
  readonly #place: Place;
  readonly #folders: string[];
  #servers: RedisServer[] = [];

  static async open(place: Place): Promise<RedisSystem> {
    const system = new RedisSystem(place);
    await system.start();
    await system.#replicate();
    return system;
  }

  private constructor(place: Place) {
    this.#place = place;
    this.#folders = [0, 1, 2].map(() => this.#newFolder());
  }

  get #primary(): RedisServer {
    return this.#servers[0] as RedisServer;
  }

  get endpoints(): string[] {
    return [`127.0.0.1:${this.#primary.port}`];
  }

  get pids(): number[] {
    return this.#servers.map(({ pid }) => pid);
  }

  get(key: string): Promise<string | null> {
    return this.#primary.client.get(key);
  }

  async fill(data: DataSet): Promise<void> {
    await fillRedis(this.#primary, data);
    await untilIdle(this.pids);
  }

  countKeys(): Promise<number> {
    return this.#primary.client.dbsize();
  }

  countLocks(): Promise<number> {
    return this.countKeys();
  }

  async rebuild(): Promise<void> {
    await this.#servers.pop()?.[Symbol.asyncDispose]();
    this.#folders[2] = this.#newFolder();
    this.#servers.push(await RedisServer.start([...ARGS, '--dir', this.#folders[2]]));
    await this.#replicate();
  }

  async stop(): Promise<void> {
    for (const { client } of this.#servers) await client.save();
    await this[Symbol.asyncDispose]();
  }

  /** Each server loads its own dump. After an orderly stop, the replicas would not need a copy from the primary. */
  async start(): Promise<void> {
    this.#servers = await Promise.all(this.#folders.map((folder) => RedisServer.start([...ARGS, '--dir', folder])));
  }

  async #replicate(): Promise<void> {
    const replicas = this.#servers.slice(1);
    for (const { client } of replicas) await client.replicaof('127.0.0.1', this.#primary.port);
    const isLinked = async (): Promise<boolean> => {
      const infos = await Promise.all(replicas.map(({ client }) => client.info('replication')));
      if (!infos.every((info) => info.includes('master_link_status:up'))) return false;
      // The primary rejects SAVE until it has reaped the process that sent the copy.
      return (await this.#primary.client.info('persistence')).includes('rdb_bgsave_in_progress:0');
    };
    await until(isLinked, { goal: 'both replicas are in sync', timeoutMs: STEP_TIMEOUT_MS, intervalMs: 100 });
  }

  #newFolder(): string {
    return mkdtempSync(join(this.#place.folder, 'redis-'));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const server of this.#servers.splice(0)) await server[Symbol.asyncDispose]();
  }
}
