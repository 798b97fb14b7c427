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
};
