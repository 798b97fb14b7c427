/** Adapts an in-process keyspace (keyval's key tables or a Map) for the memory benchmark. */
import { setImmediate as turn } from 'node:timers/promises';
import { readU32 } from '../../../../src/base/bytes.ts';
import { KEY_BYTES, VALUE_BYTES, writeKey, writeValue } from '../data.ts';
import { type Keyspace, TableKeyspace } from '../keyspace.ts';
import { GcWatch, settledUsage } from './gc-watch.ts';
import type { Subject, TableParts } from './subject.ts';

/** The mixed workload reads the clock once per this many operations. */
const BATCH = 1000;

export function inProcess(keyspace: Keyspace): Subject {
  const key = keyspace.bytes(KEY_BYTES);
  const value = keyspace.bytes(VALUE_BYTES);
  return {
    usage: settledUsage,
    pauses: new GcWatch(),
    fill: async (keys) => {
      let longestPutMs = 0;
      for (let index = 0; index < keys; index++) {
        writeKey(key, 0, index);
        writeValue(value, 0, index);
        const beginMs = performance.now();
        keyspace.put(key, 0, value, 0);
        longestPutMs = Math.max(longestPutMs, performance.now() - beginMs);
      }
      return longestPutMs;
    },
    mix: async (keys, seconds) => {
      const endMs = performance.now() + seconds * 1000;
      const next = scatteredKeys(keys);
      let operations = 0;
      do {
        for (let i = 0; i < BATCH; i += 2) {
          const index = next();
          writeKey(key, 0, index);
          if (!keyspace.get(key, 0, value) || readU32(value, VALUE_BYTES - 4) !== index)
            throw new Error('a wrong value');
          keyspace.put(key, 0, value, 0);
        }
        operations += BATCH;
        await turn();
      } while (performance.now() < endMs);
      return operations;
    },
    ...(keyspace instanceof TableKeyspace ? { parts: (keys: number) => partsOf(keyspace, keys) } : {}),
  };
}

function partsOf({ arena, indexBytes }: TableKeyspace, keys: number): TableParts {
  const data = keys * (KEY_BYTES + VALUE_BYTES);
  const blocks = arena.usedBytes - arena.orderBytes - data;
  return { data, blocks, index: indexBytes, chunks: arena.reservedBytes - arena.usedBytes };
}

/** Returns a generator of reproducible pseudo-random numbers below `keys`. */
export function scatteredKeys(keys: number): () => number {
  let state = 1;
  return () => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return state % keys;
  };
}
