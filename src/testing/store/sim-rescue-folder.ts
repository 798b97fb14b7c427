/**
 * The simulated folder for rescue files, in which a stopping node saves writes that it could not flush to the durable
 * store. The files survive a node restart but are lost with the disk.
 */
import { concatBytes } from '../../base/bytes.ts';
import { RESCUE_SUFFIX, type RescueFolder } from '../../durable/rescue-port.ts';
import { StoreError } from '../../durable/store-port.ts';
import type { SimProcess } from '../world/sim-process.ts';
import type { World } from '../world/world.ts';

const STEP_MS = 0.2;

export class SimRescueFolder {
  readonly files: Map<string, Uint8Array> = new Map();
  /** While this is true, every write fails. */
  isFull = false;
  /**
   * Called when a node starts to write a rescue file. At that moment the node's replicas contain exactly the state that
   * is being saved.
   */
  onRescue: (() => void) | null = null;
  readonly #world: World;
  readonly #host: string;

  constructor(world: World, host: string) {
    this.#world = world;
    this.#host = host;
  }

  /**
   * Returns the `RescueFolder` interface for one node process. Each operation takes virtual time, so a crash can leave
   * a truncated file.
   */
  attach(process: SimProcess): RescueFolder {
    const { files } = this;
    const pathOf = (name: string): string => `/${this.#host}/${name}`;
    const step = (): Promise<void> => new Promise((resolve) => void this.#world.schedule(process, STEP_MS, resolve));
    return {
      pathOf,
      list: async () => [...files.keys()].filter((name) => name.endsWith(RESCUE_SUFFIX)),
      read: async (name, offset, length) => {
        await step();
        const bytes = files.get(name);
        if (bytes === undefined) throw new StoreError('transient', `${pathOf(name)} does not exist`);
        return bytes.slice(offset, offset + length);
      },
      write: async (name, chunks) => {
        if (name.endsWith(RESCUE_SUFFIX)) this.onRescue?.();
        files.delete(name);
        for await (const chunk of chunks) {
          await step();
          if (this.isFull) {
            files.delete(name);
            throw new StoreError('transient', `cannot write ${pathOf(name)}: the disk is full`);
          }
          files.set(name, concatBytes(files.get(name) ?? new Uint8Array(0), chunk));
        }
      },
      remove: async (name) => {
        await step();
        files.delete(name);
      },
    };
  }
}
