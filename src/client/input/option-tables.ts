/**
 * The options that each method of `Client` and `Lock` accepts, and their types. Each table is named after its method.
 */
import { anything, bigint, flag, type Kinds, number, OptionTable } from '../../base/option-table.ts';
import {
  type DeleteOptions,
  type ExpireOptions,
  type HistoryOptions,
  type IncrementOptions,
  type LockPutOptions,
  type PutOptions,
  type ReadOptions,
  type RequestOptions,
  readKinds,
  requestKinds,
  type SwapOptions,
  type WriteOptions,
} from './request-options.ts';

const changeKinds: Kinds<Omit<DeleteOptions, 'fence'>> = { ...requestKinds, ifRevision: bigint };
const storeKinds: Kinds<Omit<PutOptions, 'fence'>> = { ...changeKinds, ttlMs: number, ifAbsent: flag };
/** The tables accept any `fence`, because fence.ts validates it with more specific messages. */
const fence = anything;

export const get: OptionTable<ReadOptions> = new OptionTable('get', readKinds);
export const getEntry: OptionTable<ReadOptions> = new OptionTable('getEntry', readKinds);
export const getMany: OptionTable<ReadOptions> = new OptionTable('getMany', readKinds);
export const put: OptionTable<PutOptions> = new OptionTable('put', { ...storeKinds, fence });
export const set: OptionTable<PutOptions> = new OptionTable('set', { ...storeKinds, fence });
export const remove: OptionTable<DeleteOptions> = new OptionTable('delete', { ...changeKinds, fence });
export const deleteMany: OptionTable<WriteOptions> = new OptionTable('deleteMany', { ...requestKinds, fence });
export const getAndDelete: OptionTable<WriteOptions> = new OptionTable('getAndDelete', { ...requestKinds, fence });
export const atomic: OptionTable<WriteOptions> = new OptionTable('atomic', { ...requestKinds, fence });
export const transaction: OptionTable<WriteOptions> = new OptionTable('transaction', { ...requestKinds, fence });
export const publish: OptionTable<WriteOptions> = new OptionTable('publish', { ...requestKinds, fence });
export const cas: OptionTable<SwapOptions> = new OptionTable('cas', { ...requestKinds, ttlMs: number, fence });
export const incr: OptionTable<IncrementOptions> = new OptionTable('incr', { ...requestKinds, ttlMs: number, fence });
export const touch: OptionTable<ExpireOptions> = new OptionTable('touch', { ...changeKinds, fence });
export const expire: OptionTable<ExpireOptions> = new OptionTable('expire', { ...changeKinds, fence });
export const history: OptionTable<HistoryOptions> = new OptionTable('history', { ...requestKinds, values: flag });
export const rollback: OptionTable<DeleteOptions> = new OptionTable('rollback', { ...changeKinds, fence });

function requestTable(method: string): OptionTable<RequestOptions> {
  return new OptionTable(method, requestKinds);
}

export const batch: OptionTable<RequestOptions> = requestTable('batch');
export const deletePrefix: OptionTable<RequestOptions> = requestTable('deletePrefix');
export const clear: OptionTable<RequestOptions> = requestTable('clear');
export const load: OptionTable<RequestOptions> = requestTable('load');
export const digest: OptionTable<RequestOptions> = requestTable('digest');
export const locate: OptionTable<RequestOptions> = requestTable('locate');
export const check: OptionTable<RequestOptions> = requestTable('check');
export const ping: OptionTable<RequestOptions> = requestTable('ping');
export const status: OptionTable<RequestOptions> = requestTable('status');
export const admin: OptionTable<RequestOptions> = requestTable('admin');
export const connections: OptionTable<RequestOptions> = requestTable('connections');

/**
 * The tables for `lock.get`, `lock.put` and `lock.delete` have no `fence` option, because the lock itself fences its
 * writes.
 */
export const lockGet: OptionTable<ReadOptions> = new OptionTable('lock.get', readKinds);
export const lockPut: OptionTable<LockPutOptions> = new OptionTable('lock.put', { ...storeKinds, ephemeral: flag });
export const lockRemove: OptionTable<Omit<DeleteOptions, 'fence'>> = new OptionTable('lock.delete', changeKinds);
