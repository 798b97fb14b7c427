/** TypeScript programs that compile against earlier releases. Add to them, but do not adapt them to a changed type. */

const HEAD = `
import type { Client, Key, Lock, LockGroup, LockOptions, LossCause, Namespace } from 'keyval';
interface User { name: string }
declare const kv: Client;
declare const json: Namespace<unknown>;
declare const users: Namespace<User>;
declare const tables: { users: Namespace<User>; counts: Namespace<number> };
declare const either: Client | Namespace;
declare const handle: Lock | LockGroup;
declare const fakeLock: Lock & LockGroup;
`;

const GENERIC_HEAD = `${HEAD}
import type * as keyval from 'keyval';
import { Namespace as Base } from 'keyval';
interface Admin extends User { level: number }
type Equal<A, B> = (<X>() => X extends A ? 1 : 2) extends <X>() => X extends B ? 1 : 2 ? true : false;
`;

/** Maps the reads of a namespace to valid arguments. */
const READS = {
  get: "'a'",
  getEntry: "'a'",
  getMany: "['a']",
  getAndDelete: "'a'",
  batch: "[{ get: 'a' }, { delete: 'b' }]",
  atomic: "[{ get: 'a' }, { delete: 'b' }]",
  scan: '',
  range: "{ prefix: 'a' }",
  watch: "{ key: 'a' }",
  mirror: "'a'",
  subscribe: "{ channel: 'a' }",
};

/** Maps the reads to their results for values of the type `V`. */
const RESULTS: Readonly<Record<string, string>> = {
  get: 'Promise<V | null>',
  getEntry: 'Promise<keyval.Entry<V> | null>',
  getMany: 'Promise<(V | null)[]>',
  getAndDelete: 'Promise<V | null>',
  batch: 'Promise<keyval.BatchResult<V>[]>',
  atomic: 'Promise<keyval.AtomicResult<V>>',
  scan: 'AsyncIterable<keyval.ScannedEntry<V>>',
  range: 'AsyncIterable<keyval.ScannedEntry<V>>',
  watch: 'keyval.Watch<V>',
  mirror: 'Promise<keyval.Mirror<V>>',
  subscribe: 'Promise<keyval.Subscription<V>>',
};

function forEachRead(write: (method: string, args: string) => string): string {
  return Object.entries(READS)
    .map(([method, args]) => `{${write(method, args)}\n}`)
    .join('\n');
}

const unionsAndStubs = forEachRead(
  (method, args) => `
  for (const table of Object.values(tables)) table.${method}(${args});
  const result = users.${method}(${args});
  const stub: Pick<Namespace<User>, '${method}'> = { ${method}: () => result };
  // @ts-expect-error: the stub returns another type
  const wrong: Pick<Namespace<number>, '${method}'> = { ${method}: () => result };`,
);

const typedReads = forEachRead(
  (method, args) => `
  const result: ReturnType<Namespace<User>['${method}']> = json.${method}<User>(${args});
  either.${method}<'on' | 'off'>(${args});
  // @ts-expect-error: the values are users
  users.${method}<number>(${args});`,
);

/** Jest and Vitest derive the types of their mocks in this way. */
const mocks = forEachRead(
  (method, args) => `
  type Read = Namespace<User>['${method}'];
  const mock = (...args: Parameters<Read>): ReturnType<Read> => users.${method}(...args);
  const result: ReturnType<Read> = users.${method}(${args});
  mock(${args});
  either.${method}(${args});`,
);

/** Declares `Result<V>` as the result of a read, for a view that is a namespace or a client. */
function forEachView(views: readonly string[], write: (method: string, args: string) => string): string {
  const declare = (view: string, method: string): string => `
  type View<V> = ${view}<V>;
  type Result<V> = ${RESULTS[method]};
  type Method<V> = View<V>['${method}'];
  const [typed, untyped, loose] = [] as unknown as [View<User>, View<unknown>, View<any>];`;
  return views.map((view) => forEachRead((method, args) => declare(view, method) + write(method, args))).join('\n');
}

const wrappers = forEachView(
  ['Namespace', 'Client'],
  (method) => `
  const wrapper: Method<User> = (first) => typed.${method}(first);
  const spread: Method<User> = (...args) => typed.${method}(...args);
  const wrap = <V>(view: View<V>): Pick<View<V>, '${method}'> => ({ ${method}: (first) => view.${method}(first) });`,
);

const genericCode = forEachView(
  ['Namespace', 'Client'],
  (method, args) => `
  const results = [typed.${method}(${args}), typed.${method}<Admin>(${args}), loose.${method}<User>(${args})] as const;
  const exact: Equal<typeof results, readonly [Result<User>, Result<Admin>, Result<User>]> = true;
  const unchecked = untyped.${method}<any>(${args});
  const isAny: Equal<typeof unchecked, Result<any>> = true;
  const plain = <V>(view: View<V>): Result<V> => view.${method}(${args});
  const stated = <V, T extends V>(view: View<V>): Result<T> => view.${method}<T>(${args});
  const bounded = <T extends User>(): Result<T> => typed.${method}<T>(${args});
  const bound: Result<Admin> = typed.${method}.bind(typed)<Admin>(${args});
  const { ${method}: detached } = typed;
  detached(${args});
  const stub: Method<User> = <T extends User = User>() => null! as Result<T>;
  const counting: Pick<View<User>, '${method}'> & { calls: number } = { calls: 0, ${method}() { throw this.calls++; } };
  const asClient: Pick<Client<User>, '${method}'> = typed;
  const asNamespace: Pick<Namespace<User>, '${method}'> = typed;
  // @ts-expect-error: the values are users
  typed.${method}<User | number>(${args});
  // @ts-expect-error: a type argument is never inferred
  const inferred: Result<User> = untyped.${method}(${args});`,
);

const interfacesAndSubclasses = forEachView(
  ['Namespace'],
  (method, args) => `
  const store: { ${method}<T>(first: never): Result<T> } = untyped;
  const read = <V>(view: Pick<View<V>, '${method}'>) => view.${method}(${args});
  const result = read(typed);
  const exact: Equal<typeof result, Result<User>> = true;
  abstract class Logged extends Base<User> {
    override ${method}(...args: Parameters<Method<User>>) { return super.${method}(...args); }
  }`,
);

/** The programs, indexed by the releases against which they compile. */
export const RELEASED_PROGRAMS: Readonly<Record<string, string>> = {
  '0.2.0': `${HEAD}${unionsAndStubs}
const read = (name: keyof typeof tables): Promise<User | number | null> => tables[name].get('a');
for (const table of Object.values(tables)) for await (const { key } of table.scan()) void key;
const get: Namespace<User>['get'] = async (key: Key) => ({ name: String(key) });
const lock = async (key: Key | readonly Key[], options?: LockOptions) => fakeLock;
const stubs: [Client['lock'], Namespace['lock']] = [lock, lock];
declare class FakeClient implements Pick<Client, 'lock'> {
  lock(key: Key, options?: LockOptions): Promise<Lock>;
  lock(keys: readonly Key[], options?: LockOptions): Promise<LockGroup>;
  lock(wanted: Key | readonly Key[], options?: LockOptions): Promise<Lock | LockGroup>;
}
`,
  '0.3.0': `${HEAD}${typedReads}
const read = <T>(key: string): Promise<T | null> => json.get<T>(key);
const length: number = await kv.lock(['a'], ({ locks }) => locks.length);
const name: string | undefined = await users.lock('a', async ({ value }) => value?.name);
const locked = <T>(body: (lock: Lock) => Promise<T>): Promise<T> => kv.lock('a', body);
const lockedWith = <B extends () => void>(body: B): Promise<void> => kv.lock('a', body);
const token: bigint = handle.token;
const causes: Record<LossCause, 1> = { lease: 1, session: 1, hang: 1, 'max-hold': 1, broken: 1, closed: 1, release: 1 };
`,
  '0.2.0-and-0.3.0': `${HEAD}${mocks}
// @ts-expect-error: a type argument is never inferred
const user: User | null = await json.get('a');
const general: Namespace<unknown> = users;
const writes: Parameters<Namespace<number>['batch' | 'atomic']>[0] = [{ put: 'a', value: 1 }];
for (const table of Object.values(tables)) await (await table.lock('a', { waitMs: 1 })).release();
const lock = (...args: Parameters<Client['lock']>): Promise<Lock | LockGroup> => kv.lock(...args);
const stub: Pick<Client, 'get' | 'close'> = { get: async (key) => null, close: async () => {} };
const locks: readonly Lock[] = 'locks' in handle ? handle.locks : [handle];
const causes: Partial<Record<LossCause, string>> = { lease: 'expired' };
`,
  '0.3.0-wrappers': `${GENERIC_HEAD}${wrappers}
const stub: Pick<Namespace<User>, 'getMany'> = { getMany: async (keys) => keys.map(() => null) };
const get: Namespace<User>['get'] = (key, options) => users.get(key, { timeoutMs: 100, ...options });
const empty: Pick<Namespace<User>, 'scan'> = { async *scan(options) {} };
declare const source: Namespace<User> | keyval.Transaction<User>;
const admin: Admin | null = await source.get<Admin>('a');
`,
  '0.4.0': `${GENERIC_HEAD}${unionsAndStubs}${interfacesAndSubclasses}
const options: Parameters<Client['cached']>[1] = { ttlMs: (result) => (result === null ? 1 : 2) };
const isLast = (...[, run]: Parameters<NonNullable<keyval.ScheduleOptions['onError']>>): boolean => run.isLastAttempt;
const items: keyval.DistributedItems<string> = async (signal) => ['a'];
`,
  '0.5.0-rate-limiter': `${GENERIC_HEAD}
declare const limiter: keyval.RateLimiter;
declare const options: keyval.ConsumeOptions;
declare const request: keyval.RequestOptions;
declare const reservation: keyval.RateReservation;
interface Labelled extends keyval.RateReservation { label: string }
const double: Pick<keyval.RateLimiter, 'consume' | 'peek' | 'reserve' | 'settle'> = {
  consume: async (id, given) => ({ allowed: id === 'a', remaining: given?.cost ?? 1, retryAfterMs: 0 }),
  peek: (id, given) => limiter.peek(id, given),
  reserve: async () => reservation,
  settle: async (receipt, cost) => ({ settled: true, remaining: cost }),
};
const returned: Equal<ReturnType<keyval.RateLimiter['reserve']>, Promise<keyval.RateReservation>> = true;
const forward = (...args: Parameters<keyval.RateLimiter['consume']>) => limiter.consume(...args);
const choose = (action: 'consume' | 'peek' | 'reserve') => limiter[action]('a', options);
const bound: Promise<keyval.RateLimitResult> = limiter.consume.bind(limiter)('a');
let result = await limiter.consume('a');
result = await limiter.peek('a', options);
const { receipt } = await limiter.reserve('a', options);
if (receipt !== null) await limiter.settle(receipt, 1, request);
`,
  '0.3.0-and-0.4.0': `${GENERIC_HEAD}${genericCode}${typedReads}${mocks}
declare const source: Client<User> | Namespace<User> | keyval.Transaction<User>;
await Promise.all([source.get('a'), source.getEntry('a'), source.getMany(['a'])]);
const names = async <T extends User[]>() => (await json.get<T>('a'))?.map((user) => user.name);
const narrowed = async (lists: Namespace<unknown[]>) => (await lists.get<User[]>('a'))?.map((user) => user.name);
const cached: Client['cached'] = (key, options: keyval.CachedOptions, compute) => kv.cached(key, options, compute);
const closable: { close(options?: { timeoutMs?: number }): Promise<void> } = kv;
const locking: { lock<T>(key: string, body: (lock: Lock) => Promise<T>): Promise<T> } = kv;
const onError: keyval.ScheduleOptions['onError'] = (error, run: Pick<keyval.ScheduledRun, 'key' | 'attempt'>) => {};
`,
};
