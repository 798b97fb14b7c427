/**
 * Tests the published types under each module resolution, without @types/node and without
 * skipLibCheck.
 */
import { execFile } from 'node:child_process';
import { copyFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { addAdapterLibraries, addFastifyAndPg, installed, publishedFiles, root } from '../helpers/installed-package.ts';

const run = promisify(execFile);
let files: string[] = [];

test.before('build the package and list its files', async () => {
  files = await publishedFiles();
});

test.serial(
  'the published type declarations contain no internal member, node: import or design rule ID such as R22',
  (t) => {
    const types = files.filter((file) => file.startsWith('.dist/types/'));
    t.is(types.filter((file) => !file.includes('/shared')).length, 20);
    const text = types.map((file) => readFileSync(join(root, file), 'utf8')).join('');
    t.deepEqual(text.match(/@internal|^ +protected .*|.*'node:.*|.*\bDispatcher\b.*|.*\b[RLHSPQV]\d{1,2}\b.*/gm), null);
  },
);

test.serial('the published types use no iterator type that TypeScript 5.2 lacks', (t) => {
  const types = files.filter((file) => file.startsWith('.dist/types/'));
  const text = types.map((file) => readFileSync(join(root, file), 'utf8')).join('');
  t.deepEqual(text.match(/\b(?:(?:Map|Set|Array|String)Iterator|(?:Async)?IteratorObject)</g), null);
});

const program = `
import { Client, connect, KeyvalError, type Lock, startNode } from 'keyval';
import { connect as lean } from 'keyval/client';
import { KeyvalRateLimitStore } from 'keyval/express-rate-limit';
import { KeyvalStore } from 'keyval/keyv';
import { simulate } from 'keyval/testing';
import Usual, { Vine } from 'keyval/vine';

export async function gossip(): Promise<void> {
  const vine: Vine = new Usual({ name: 'a' }).listen(8000).join(8000, 'b').set('k', 1);
  Vine().on('data', 'k', (value, { origin }) => void [value, origin.length]).on('quorum', (topic) => topic.length);
  const values: (number | undefined)[] = [vine.get<number>('k'), await vine.get<number>('k', { r: 2 })];
  values.push(await vine.on<number>('data', 'k'));
  for await (const value of vine.on<number>('gossip', 'k')) values.push(value);
  // @ts-expect-error: no such event
  vine.on('date', () => undefined);
  // @ts-expect-error: internal
  void vine.fail;
}

export async function coordination(client: Client<number>): Promise<void> {
  const sum: bigint | null = (await client.atomic([{ check: 'a', exists: true }, { put: 'a', value: 1 }])).sum;
  // @ts-expect-error: the values are numbers
  await client.atomic([{ put: 'a', value: 'text' }]);
  // @ts-expect-error: a check needs a condition
  await client.atomic([{ check: 'a' }]);
  // @ts-expect-error: two operations in one
  await client.atomic([{ put: 'a', value: 1, delete: 'b' }]);
  // @ts-expect-error: a key or a prefix is required
  client.watch({});
  // @ts-expect-error: a key and a prefix cannot be combined
  client.watch({ key: 'a', prefix: 'a' });
  const read: number | null = await client.transaction((tx) => tx.get('a'));
  for await (const update of client.watch({ prefix: 'a' })) {
    if (update.type === 'changes') void update.events[0]?.value?.toFixed();
    // @ts-expect-error: only a reset has a reason
    void update.reason;
  }
  const mirror = await client.mirror('a');
  const map: ReadonlyMap<string, number | null> = mirror.on('change', (events) => void events.length);
  for (const [key, value] of mirror) void [key.length, value?.toFixed()];
  // @ts-expect-error: no such event
  mirror.on('chnage', () => undefined);
  // @ts-expect-error: a mirror is read-only
  mirror.set('a', 1);
  await (await client.register('a', 1)).on('lost', ({ code }) => void code).update(2);
  void [sum, read, map];
}

export async function rateLimits(client: Client, isAsked: boolean): Promise<void> {
  const limiter = client.rateLimiter('a', { limit: 1, windowMs: 1 });
  const reservation = await limiter.reserve('a');
  // @ts-expect-error: the call may have been denied
  await limiter.settle(reservation.receipt, 1);
  if (reservation.allowed) await limiter.settle(reservation.receipt, 1);
  else void (reservation.receipt satisfies null);
  const { allowed, receipt, resetAfterMs } = await limiter.reserve('a', { cost: 1, withResetTime: true });
  const times: number[] = [resetAfterMs, (await limiter.consume('a', { withResetTime: true })).resetAfterMs];
  if (allowed) times.push((await limiter.settle(receipt, 1, { withResetTime: true })).resetAfterMs);
  times.push((await limiter.peek('a', { withResetTime: true })).resetAfterMs);
  // @ts-expect-error: the call did not ask
  times.push((await limiter.consume('a', { cost: 1 })).resetAfterMs);
  // @ts-expect-error: the call may not have asked
  times.push((await limiter.consume('a', { withResetTime: isAsked })).resetAfterMs);
  // @ts-expect-error: no such option
  await limiter.consume('a', { withReset: true });
}

export async function typedReads(json: Client<unknown>, text: Client): Promise<void> {
  const name: string | undefined = (await json.get<{ name: string }>('a'))?.name;
  const numbers: (number | null | undefined)[] = await json.getMany<number>(['a']);
  numbers.push((await json.getEntry<number>('a'))?.value, await json.getAndDelete<number>('a'));
  numbers.push((await json.mirror<number>('a')).get('a'), await json.transaction((tx) => tx.get<number>('a')));
  for await (const { value } of json.range<number>()) numbers.push(value);
  for await (const update of await json.subscribe<number>({ channel: 'a' }))
    if (update.type === 'message' && !update.error) numbers.push(update.value);
  // @ts-expect-error: a type argument is never inferred
  numbers.push(await json.get('a'));
  // @ts-expect-error: this client's values are strings
  await text.get<number>('a');
  const counts = text.namespace<number>('n/', { codec: 'json' });
  numbers.push(await counts.namespace('m/').get('a'), await counts.lock('a', (lock) => lock.value));
  // @ts-expect-error: the values are numbers
  await counts.put('a', 'text');
  const bytes: Uint8Array | null = await json.namespace('b/', { codec: 'buffer' }).get('a');
  // @ts-expect-error: the codec 'string' cannot return objects
  text.namespace<{ name: string }>('c/');
  // @ts-expect-error: a nested namespace has the same codec
  text.namespace('c/').namespace<{ name: string }>('eu/');
  // @ts-expect-error: the codec 'buffer' cannot return strings
  json.namespace('b/', { codec: 'buffer' }).namespace<string>('t/');
  numbers.push(await json.namespace<number>('n/').get('a'), await counts.tryLock('a', (lock) => lock.value));
  void [text.namespace<'on' | 'off'>('flag/'), counts.namespace<boolean>('b/'), counts.namespace('r/', { schema: null })];
  const general: Client<unknown> = text;
  void [name, bytes, general];
}

export async function program(): Promise<void> {
  const client = await connect('keyval://127.0.0.1');
  const same: Client = await lean('keyval://127.0.0.1');
  const value: string | null = await client.get('a');
  // @ts-expect-error: it is a string
  const wrong: number = await client.get('a');
  client.on('status', ({ endpoint, state }) => void (endpoint + state)).once('warning', ({ code }) => void code);
  const lock: Lock = await client.lock('a', { waitMs: 10 });
  if (lock.signal.aborted) await lock.release();
  for await (const { key } of client.scan()) void key;
  // @ts-expect-error: internal
  void client.dispatcher;
  // @ts-expect-error: internal
  void lock.grant;
  // @ts-expect-error: connect makes clients
  void new Client();
  void [new KeyvalStore(client), new KeyvalRateLimitStore(same)];
  void [value, wrong, same, KeyvalError, startNode, simulate];
}
`;

/** TypeScript 7 no longer supports node10 resolution. */
const compilers = { old: '@typescript/typescript6/bin/tsc6', new: 'typescript/bin/tsc' };

for (const [title, compiler, type, options] of [
  ['node10', 'old', 'commonjs', { module: 'commonjs', moduleResolution: 'node10', ignoreDeprecations: '6.0' }],
  ['node16, CommonJS', 'new', 'commonjs', { module: 'node16' }],
  ['nodenext, ES modules', 'new', 'module', { module: 'nodenext' }],
  ['bundler, without the DOM', 'new', 'module', { module: 'esnext', moduleResolution: 'bundler', lib: ['es2022'] }],
] as const) {
  test.serial(`a strict program compiles against the published types (${title})`, async (t) => {
    const app = installed(t, files);
    rmSync(join(app, 'node_modules', '@types'), { recursive: true });
    writeFileSync(join(app, 'package.json'), JSON.stringify({ type }));
    writeFileSync(join(app, 'program.ts'), program);
    const compilerOptions = {
      strict: true,
      noEmit: true,
      skipLibCheck: false,
      target: 'es2022',
      types: [],
      ...options,
    };
    writeFileSync(join(app, 'tsconfig.json'), JSON.stringify({ compilerOptions, files: ['program.ts'] }));
    const complaints = await run(process.execPath, [join(root, 'node_modules', compilers[compiler]), '-p', app]).then(
      () => '',
      ({ stdout }) => stdout,
    );
    t.is(complaints, '');
  });
}

const adapterProgram = `
import { rateLimit } from 'express-rate-limit';
import session from 'express-session';
import { Keyv } from 'keyv';
import { Keyv as Keyv5 } from 'keyv5';
import { KeyvalRateLimitStore } from 'keyval/express-rate-limit';
import { KeyvalSessionStore } from 'keyval/express-session';
import { KeyvalStore } from 'keyval/keyv';
import driver from 'keyval/unstorage';
import { createStorage } from 'unstorage';
import { client } from './client.cjs';

void [new Keyv(new KeyvalStore(client)), new Keyv5(new KeyvalStore(new URL('keyval://db1'), { prefix: 'a' }))];
session({ secret: 's', store: new KeyvalSessionStore(client, { ttlMs: 1 }) });
const sessions = new KeyvalSessionStore(client, { userOf: ({ cookie }) => cookie.path });
void sessions.get('a').then((found) => found?.cookie.path);
rateLimit({ store: new KeyvalRateLimitStore('keyval://db1') });
createStorage({ driver: driver({ client, ttl: 1 }) });
// @ts-expect-error: the client must be awaited
new KeyvalStore(Promise.resolve(client));
// @ts-expect-error: no such option
driver({ client, bass: 'a' });
// @ts-expect-error: a session needs a cookie
new KeyvalSessionStore(client).set('a', {});
`;

test.serial(
  "the adapters for third-party libraries match those libraries' types, in ES modules and CommonJS",
  async (t) => {
    const app = installed(t, files);
    addAdapterLibraries(app);
    const sources = {
      'client.cts': `import type { Client } from 'keyval/client'; export declare const client: Client<number>;`,
      'program.mts': adapterProgram,
      'program.cts': adapterProgram,
    };
    for (const [name, text] of Object.entries(sources)) writeFileSync(join(app, name), text);
    // The declarations of unstorage refer to the packages of all its drivers, so libraries cannot be checked.
    const compilerOptions = { strict: true, noEmit: true, skipLibCheck: true, module: 'nodenext', types: ['node'] };
    writeFileSync(join(app, 'tsconfig.json'), JSON.stringify({ compilerOptions, files: Object.keys(sources) }));
    const compiler = join(root, 'node_modules', compilers.new);
    const { stdout } = await run(process.execPath, [compiler, '-p', app]).catch((error) => error);
    t.is(stdout, '');
  },
);

const fastifyProgram = `
import session from '@fastify/session';
import fastify from 'fastify';
import type { Client } from 'keyval';
import { KeyvalSessionStore } from 'keyval/fastify-session';
import { fenced } from 'keyval/postgres';
import type * as pg from 'pg';

declare module 'fastify' {
  interface Session { userId?: number }
}

export async function program(kv: Client, db: pg.Pool | pg.Client | pg.PoolClient): Promise<number | undefined> {
  fastify().register(session, { secret: 's', store: new KeyvalSessionStore(kv, { userOf: ({ userId }) => userId }) });
  await kv.semaphore('a', 2).withPermit((permit) => fenced(db, permit, () => 1, { idleTimeoutMs: 1 }));
  // @ts-expect-error: a fence needs its full name
  await fenced(db, { key: 'a', token: 1n }, () => 1);
  const { rows } = await kv.lock(['a'], (group) => fenced(db, group, (sql) => sql.query<{ n: number }>('SELECT')));
  return rows[0]?.n;
}
`;

test.serial('the Fastify store and fenced compile and load without express-session and pg', async (t) => {
  const app = installed(t, files);
  addFastifyAndPg(app);
  const sources = ['program.mts', 'program.cts'];
  for (const name of sources) writeFileSync(join(app, name), fastifyProgram);
  const compilerOptions = { strict: true, noEmit: true, module: 'nodenext', types: ['node'] };
  writeFileSync(join(app, 'tsconfig.json'), JSON.stringify({ compilerOptions, files: sources }));
  const compiler = join(root, 'node_modules', compilers.new);
  t.is((await run(process.execPath, [compiler, '-p', app]).catch((error) => error)).stdout, '');
  await t.notThrowsAsync(run(process.execPath, ['program.mts'], { cwd: app }));
});

const schemaProgram = `
import type { Client, Namespace } from 'keyval';
import { z } from 'zod';

export async function program(kv: Client): Promise<void> {
  const schema = z.object({ name: z.string(), age: z.string().transform(Number) });
  const users = kv.namespace('user/', { codec: 'json', schema });
  await users.put('1', { name: 'Ada', age: '36' });
  const age: number | undefined = (await users.get('1'))?.age;
  // @ts-expect-error: a write takes the schema's input
  await users.put('1', { name: 'Ada', age: 36 });
  // @ts-expect-error: a write through a lock takes the schema's input
  await users.lock('1', (lock) => lock.put({ name: 'Ada' }));
  // @ts-expect-error: a write in a transaction takes the schema's input
  await kv.transaction((tx) => tx.in(users).put('1', 'Ada'));
  const stated: Namespace<Date> = kv.namespace<Date>('date/', { codec: 'json', schema: z.coerce.date() });
  // @ts-expect-error: the schema has another type
  kv.namespace<number>('n/', { codec: 'json', schema: z.string() });
  void [age, stated];
}
`;

test.serial(
  'code that uses key namespaces with schemas, and the example service, compile in strict mode without casts',
  async (t) => {
    const app = installed(t, files);
    addAdapterLibraries(app);
    writeFileSync(join(app, 'schemas.mts'), schemaProgram);
    copyFileSync(join(root, 'examples', 'service', 'service.ts'), join(app, 'service.mts'));
    const compilerOptions = {
      strict: true,
      noEmit: true,
      skipLibCheck: true,
      module: 'nodenext',
      target: 'esnext',
      types: ['node'],
    };
    writeFileSync(
      join(app, 'tsconfig.json'),
      JSON.stringify({ compilerOptions, files: ['schemas.mts', 'service.mts'] }),
    );
    const compiler = join(root, 'node_modules', compilers.new);
    t.is((await run(process.execPath, [compiler, '-p', app]).catch((error) => error)).stdout, '');
    const code = readFileSync(join(app, 'service.mts'), 'utf8').replaceAll(/^import .*|\/\*.*?\*\/|\/\/ [^@].*/gm, '');
    t.is(code.match(/\bas \S+|\bany\b|[\w)\]]!(?!=)|@ts-/g), null);
  },
);

test.serial('the compiler names a wrong option in every form of a lock call, and a missing codec', async (t) => {
  const app = installed(t, files);
  const calls = ['kv', "kv.namespace('a/')"].flatMap((view) =>
    ['lock', 'tryLock'].flatMap((method) =>
      ["'a'", "['a']"].flatMap((keys) =>
        ['', ', () => 1'].map((body) => `${view}.${method}(${keys}, { ttl: 1 }${body});`),
      ),
    ),
  );
  const head = "import type { Client } from 'keyval';\ndeclare const kv: Client;";
  writeFileSync(join(app, 'wrong.mts'), [head, ...calls, "kv.namespace<{ name: string }>('a/');"].join('\n'));
  const compilerOptions = { strict: true, noEmit: true, module: 'nodenext', types: [] };
  writeFileSync(join(app, 'tsconfig.json'), JSON.stringify({ compilerOptions, files: ['wrong.mts'] }));
  const compiler = join(root, 'node_modules', compilers.new);
  const { stdout } = await run(process.execPath, [compiler, '-p', app]).catch((error) => error);
  const errors: string[] = stdout.trim().split(/\n(?=\S)/);
  t.regex(errors.pop() ?? '', /AddTheOptionCodecJson/);
  t.deepEqual(
    errors.map((text) => text.includes("'ttl' does not exist")),
    calls.map(() => true),
    stdout,
  );
});

test.serial('every name that the declarations export as a value exists at run time', async (t) => {
  const app = installed(t, files);
  const entries = ['keyval', 'keyval/client', 'keyval/testing', 'keyval/vine'];
  const sources = entries.map(async (entry, index) => {
    const script = `console.log(JSON.stringify(Object.keys(await import('${entry}'))))`;
    const { stdout } = await run(process.execPath, ['--input-type=module', '-e', script], { cwd: app });
    return `export const names${index}: (${stdout.trim()})[number][] = [] as (keyof typeof import('${entry}'))[];`;
  });
  writeFileSync(join(app, 'names.mts'), (await Promise.all(sources)).join('\n'));
  const compilerOptions = { strict: true, noEmit: true, module: 'nodenext', types: [] };
  writeFileSync(join(app, 'tsconfig.json'), JSON.stringify({ compilerOptions, files: ['names.mts'] }));
  const compiler = join(root, 'node_modules', compilers.new);
  t.is((await run(process.execPath, [compiler, '-p', app]).catch((error) => error)).stdout, '');
});
