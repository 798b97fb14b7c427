/** The prefix index agrees with a plain search, and a reload is split into steps and takes effect atomically. */
import test from 'ava';
import { finish, StepCounter } from '../../../src/base/steps.ts';
import { systemClock } from '../../../src/io/process/clock.ts';
import { systemCrypto } from '../../../src/io/process/random.ts';
import { Access } from '../../../src/node/access/access.ts';
import { type Grants, Permissions, RIGHTS } from '../../../src/node/access/permissions.ts';
import { parseUsersInSteps } from '../../../src/node/access/users-document.ts';

const build = (grants: Grants): Permissions => finish(Permissions.build(grants, new StepCounter()));

test('permission checks agree with a linear search over the granted prefixes', (t) => {
  let state = 1;
  const below = (limit: number): number => {
    state = (state * 48_271) % 0x7fffffff;
    return state % limit;
  };
  const parts = ['a', 'b', 'é', '\0', 'a'.repeat(31)];
  const word = (): string => Array.from({ length: below(5) }, () => parts[below(parts.length)]).join('');
  const randomGrants = (): Grants => ({ read: Array.from({ length: below(6) }, word), lock: [word()] });
  const covers = (prefixes: readonly string[] = [], key = ''): boolean => prefixes.some((one) => key.startsWith(one));
  for (let round = 0; round < 500; round += 1) {
    const [grants, others, key] = [randomGrants(), randomGrants(), word()];
    const permissions = build(grants);
    const padded = Buffer.from(`a${key}a`);
    for (const right of RIGHTS)
      t.is(permissions.allows(right, padded, 1, padded.length - 1), covers(grants[right], key));
    const expected = RIGHTS.every((right) => (others[right] ?? []).every((one) => covers(grants[right], one)));
    t.is(finish(permissions.includes(build(others), new StepCounter())), expected);
  }
});

test('permission prefixes with colliding hashes retain their own rights', (t) => {
  // These two words collide in 32-bit FNV-1a.
  const [first, second] = [Buffer.from('declinate'), Buffer.from('macallums')];
  const permissions = build({ read: ['declinate'], write: ['macallums'] });
  const rightsFor = (key: Buffer): string[] => RIGHTS.filter((right) => permissions.allows(right, key, 0, key.length));
  t.deepEqual([rightsFor(first), rightsFor(second)], [['read'], ['write']]);
});

test('a permission check reads the key at most twice, however many prefixes there are', (t) => {
  const permissions = build({ read: Array.from({ length: 20_000 }, (_, at) => `customer/${at}/`) });
  const key = Buffer.from('customer/19999/x');
  let reads = 0;
  const counted = new Proxy(key, {
    get(target, name): unknown {
      reads += 1;
      return Reflect.get(target, name);
    },
  });
  t.true(permissions.allows('read', counted, 0, key.length));
  t.true(reads <= 2 * key.length, `${reads} reads`);
});

test('reloading a large users file does not block the event loop, and the old users apply meanwhile', (t) => {
  const access = new Access(Buffer.from('secret'), { crypto: systemCrypto, clock: systemClock });
  const key = Buffer.from('old/1');
  access.replace({
    users: [
      { name: 'kept', certificate: 'kept', read: ['old/'] },
      { name: 'gone', certificate: 'gone', read: ['old/'] },
    ],
  });
  const [kept, gone] = [access.byCertificate('kept'), access.byCertificate('gone')];
  const curtailed: string[] = [];
  access.onCurtailed = (users): void => void curtailed.push(...[...users].map(({ name }) => name));
  const read = Array.from({ length: 10_000 }, (_, at) => `new/${at}/`);
  const others = Array.from({ length: 10_000 }, (_, at) => ({ name: `user${at}` }));
  const parsing = parseUsersInSteps(
    JSON.stringify({ users: [{ name: 'kept', certificate: 'kept', read }, ...others] }),
    'u',
  );
  let parseSteps = 0;
  let parsed = parsing.next();
  for (; !parsed.done; parsed = parsing.next()) parseSteps += 1;
  let replaceSteps = 0;
  for (const _ of access.replaceInSteps(parsed.value)) {
    replaceSteps += 1;
    t.true(kept.may('read', key) && gone.may('read', key) && access.byCertificate('gone') === gone);
  }
  t.true(parseSteps > 400 && replaceSteps > 150, `${parseSteps} and ${replaceSteps} steps`);
  t.deepEqual([kept.may('read', key), gone.isValid, kept.may('read', Buffer.from('new/9999/a'))], [false, false, true]);
  t.deepEqual(curtailed, ['kept', 'gone']);
});
