/** Credential checks and limits on failed logins, with a manual clock and a cheap hash whose calls are counted. */
import test from 'ava';
import type { KeyvalError } from '../../../src/errors.ts';
import { Access, type Credentials } from '../../../src/node/access/access.ts';
import { GUESSES_PER_NAME, GUESSES_PER_SOURCE, NAME_REFILL_MS, sourceOf } from '../../../src/node/access/guesses.ts';
import { WAITING_MAX, WAITING_PER_SOURCE_MAX } from '../../../src/node/access/hash-queue.ts';
import { formatHash } from '../../../src/node/access/hash-text.ts';
import { hashPassword } from '../../../src/protocol/password-proofs.ts';
import { simCrypto } from '../../../src/testing/world/sim-random.ts';

const passwordHash = formatHash(await hashPassword(simCrypto, 'right', new Uint8Array(16)));
const RIGHT = { name: 'anna', password: 'right' };

class Door {
  nowMs = 0;
  readonly hashed: string[] = [];
  readonly access: Access;

  constructor(seed = 'seed') {
    const scrypt = (password: Uint8Array, salt: Uint8Array): Promise<Uint8Array> => {
      this.hashed.push(Buffer.from(password).toString());
      return simCrypto.scrypt(password, salt);
    };
    const clock = { monotonicMs: () => this.nowMs, unixMs: () => 0 };
    this.access = new Access(Buffer.from('secret\n'), { crypto: { ...simCrypto, scrypt }, clock });
    this.access.replace({
      seed,
      users: [
        { name: 'anna', passwordHash, read: ['a/'] },
        { name: 'bert', certificate: 'b' },
      ],
    });
  }

  /** Authenticates, and returns the user's name or the error code. */
  knock(credentials: Credentials, host = 'here'): Promise<string> {
    return this.access.authenticate(credentials, `${host}:1`).then(
      ({ name }) => name,
      ({ code }: KeyvalError) => code,
    );
  }
}

test('a valid password, certificate or secret authenticates; wrong credentials are rejected', async (t) => {
  const door = new Door();
  t.is(await door.knock(RIGHT), 'anna');
  t.is(await door.knock({ certificateName: 'b' }), 'bert');
  t.is(await door.knock({ secret: 'secret' }), '(secret)');
  for (const wrong of [
    { ...RIGHT, password: '' },
    { name: 'bert', password: '' },
    { certificateName: 'anna' },
    { secret: 'right' },
  ])
    t.is(await door.knock(wrong), 'KV_UNAUTHORIZED');
});

test('a login attempt does not reveal whether the user name exists', async (t) => {
  const { access, hashed } = new Door();
  const refusalOf = (name: string): Promise<Error> =>
    t.throwsAsync(access.authenticate({ name, password: 'x' }, 'a:1'));
  t.deepEqual(await refusalOf('anna'), await refusalOf('nobody'));
  t.is(hashed.length, 2);
  t.deepEqual(access.saltOf('nobody'), new Door().access.saltOf('nobody'));
  t.notDeepEqual(access.saltOf('nobody'), access.saltOf('no-one'));
  t.notDeepEqual(access.saltOf('nobody'), new Door('other').access.saltOf('nobody'));
});

test('concurrent logins with a correct password hash it once and are not rate-limited', async (t) => {
  const door = new Door();
  const answers = await Promise.all(Array.from({ length: 100 }, () => door.knock(RIGHT)));
  for (let count = 0; count < 100; count += 1) answers.push(await door.knock(RIGHT));
  t.deepEqual([...new Set(answers), ...door.hashed], ['anna', 'right']);
});

const LOGINS = [
  [(password: string) => ({ ...RIGHT, password }), RIGHT],
  [(secret: string) => ({ secret }), { secret: 'secret' }],
] as const;

test('repeats of one wrong password or secret count as one failed login', async (t) => {
  for (const [wrong, right] of LOGINS) {
    const door = new Door();
    for (let count = 0; count < 1000; count += 1)
      t.is(await door.knock(wrong(`${count % (GUESSES_PER_NAME - 1)}`)), 'KV_UNAUTHORIZED');
    t.true(door.hashed.length < GUESSES_PER_NAME);
    t.notRegex(await door.knock(right), /KV_/);
    t.deepEqual([await door.knock(wrong('last')), await door.knock(right)], ['KV_UNAUTHORIZED', 'KV_OVERLOADED']);
  }
});

test('a rejected password is accepted once the users file has it, even if the file changes during the check', async (t) => {
  const next = formatHash(await hashPassword(simCrypto, 'next', new Uint8Array(16)));
  for (const isFinished of [true, false]) {
    const door = new Door();
    const early = door.knock({ ...RIGHT, password: 'next' });
    if (isFinished) await early;
    door.access.replace({ users: [{ name: 'anna', passwordHash: next }] });
    t.deepEqual([await early, await door.knock({ ...RIGHT, password: 'next' })], ['KV_UNAUTHORIZED', 'anna']);
  }
});

test('different wrong passwords or secrets temporarily block only the address that sent them', async (t) => {
  for (const [wrong, right] of LOGINS) {
    const door = new Door();
    const name = await door.knock(right);
    for (let count = 0; count < GUESSES_PER_NAME; count += 1)
      t.is(await door.knock(wrong(`${count}`)), 'KV_UNAUTHORIZED');
    const hashes = door.hashed.length;
    for (const guess of [right, wrong('0'), wrong('new')]) t.is(await door.knock(guess), 'KV_OVERLOADED');
    t.is(door.hashed.length, hashes);
    t.is(await door.knock(right, 'elsewhere'), name);
    door.nowMs += NAME_REFILL_MS;
    t.is(await door.knock(right), name);
  }
});

test('after an IP address has tried too many user names, only users who have logged in from that address before can still log in from it', async (t) => {
  const door = new Door();
  await door.knock(RIGHT);
  for (let count = 0; count < GUESSES_PER_SOURCE; count += 1) await door.knock({ name: `n${count}`, password: 'x' });
  t.is(await door.knock({ name: 'more', password: 'x' }), 'KV_OVERLOADED');
  t.is(await door.knock(RIGHT), 'anna');
});

test('password checks wait in a bounded queue that serves source addresses round-robin', async (t) => {
  const [one, many] = [new Door(), new Door()];
  const guesses = Array.from({ length: 100 }, (_, count) => ({ name: `n${count}`, password: 'x' }));
  await Promise.all([...guesses.map((guess) => one.knock(guess)), one.knock(RIGHT, 'elsewhere')]);
  t.deepEqual([one.hashed.length, one.hashed[1]], [WAITING_PER_SOURCE_MAX + 1, 'right']);
  await Promise.all(guesses.map((guess) => many.knock(guess, guess.name)));
  t.is(many.hashed.length, WAITING_MAX);
});

test('a removed user loses all permissions, and its pending login fails', async (t) => {
  const [before, meanwhile] = [new Door(), new Door()];
  const user = await before.access.authenticate(RIGHT, 'a:1');
  const key = Buffer.from('a/1');
  t.deepEqual([user.may('read', key), user.may('read', key, 0, 1), user.may('write', key)], [true, false, false]);
  const answer = meanwhile.knock(RIGHT);
  for (const { access } of [before, meanwhile]) access.replace({ users: [] });
  t.deepEqual([user.isValid, user.may('read', key), await answer], [false, false, 'KV_UNAUTHORIZED']);
});

test("logins are grouped by the client's IPv4 address or IPv6 /64 prefix", (t) => {
  const sources = ['10.0.0.1:5', '[::ffff:10.0.0.1]:6', '[2001:db8::1]:5', '2001:db8::7:8:9:a:5'].map(sourceOf);
  t.deepEqual(sources, ['10.0.0.1', '10.0.0.1', '2001:db8:0:0', '2001:db8:0:0']);
});

test('nodes compare their secrets by exchanging hashes, and a hash changes whenever the secret changes or the process restarts', (t) => {
  const accessWith = (secret: string): Access => {
    const clock = { monotonicMs: () => 0, unixMs: () => 0 };
    const access = new Access(Buffer.from(secret), { crypto: simCrypto, clock }, { sessionKey: Buffer.from('key') });
    access.replace({ users: [{ name: 'anna', passwordHash }] });
    return access;
  };
  const [one, other] = [accessWith('one'), accessWith('other')];
  const [first, second] = [new Uint8Array(8), new Uint8Array(8).fill(1)];
  const all = [one.fingerprints(first), one.fingerprints(second), other.fingerprints(first)];
  t.is(new Set(all.flatMap((fingerprints) => Object.values(fingerprints))).size, 9);
  t.deepEqual(other.expectedFingerprints(first, all[0]?.['secret-file']), { 'secret-file': 'unknown' });
});
