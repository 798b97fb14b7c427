import test from 'ava';
import { Comparer } from '../../../tools/fuzz/redis/compare.ts';
import { encodeCommand } from '../../../tools/resp-client.ts';

type Line = readonly [command: string, redis: string, keyval?: string];

function isAccepted(...lines: Line[]): boolean {
  const comparer = new Comparer();
  return lines.every(
    ([command, redis, keyval = redis]) =>
      comparer.acceptedDifferences({ args: command.split(' '), redis, keyval }, 500) !== null,
  );
}

/** Returns an array reply with one item for each character. */
const array = (items: string): string => encodeCommand([...items]);

test('the comparison with Redis lets a TTL differ only by the time that has passed', (t) => {
  t.true(isAccepted(['PTTL', ':3600000\r\n', ':3599600\r\n']));
  t.false(isAccepted(['PTTL', ':3600000\r\n', ':3599000\r\n']));
  t.false(isAccepted(['TTL', ':3600\r\n', ':3598\r\n']));
  t.false(isAccepted(['TTL', ':-1\r\n', ':-2\r\n']));
});

test('the comparison with Redis tolerates no difference in a counter, even next to a TTL in a block', (t) => {
  const queued = ['ttl', 'incr'].map((name): Line => [name, '+QUEUED\r\n']);
  t.true(isAccepted(...queued, ['EXEC', '*2\r\n:3600\r\n:5\r\n', '*2\r\n:3599\r\n:5\r\n']));
  t.false(isAccepted(...queued, ['EXEC', '*2\r\n:3600\r\n:5\r\n', '*2\r\n:3600\r\n:6\r\n']));
});

test('the comparison with Redis distinguishes the encodings of nil', (t) => {
  t.false(isAccepted(['EXEC', '*-1\r\n', '$-1\r\n']));
});

test('the comparison with Redis ignores the order of sets and hashes, but not their pairs, repetitions or types', (t) => {
  t.true(isAccepted(['hgetall k', array('a1b2'), array('b2a1')], ['smembers k', array('ab'), array('ba')]));
  t.false(isAccepted(['hgetall k', array('a1b2'), array('a2b1')]));
  t.false(isAccepted(['smembers k', array('ab'), array('aba')]));
  t.false(isAccepted(['smembers k', array('ab').replace('*', '~'), array('ab')]));
  t.false(isAccepted(['zrange k 0 -1', array('ab'), array('ba')]));
  t.false(isAccepted(['sscan k 0', '+a\r\n', '+b\r\n']));
});

test('the comparison with Redis accepts a random choice only with the right number of existing elements', (t) => {
  const accepts = (options: string, redis: string, keyval: string): boolean =>
    isAccepted(['hgetall k', array('a1b2c3')], [`hrandfield k ${options}`, array(redis), array(keyval)]);
  t.true(accepts('2', 'ab', 'ca') && accepts('-2', 'ab', 'cc') && accepts('1 withvalues', 'a1', 'c3'));
  for (const keyval of ['cc', 'c', 'c1', 'cd']) t.false(accepts('2', 'ab', keyval));
  t.false(accepts('1 withvalues', 'a1', 'c1'));
});

test('the comparison with Redis requires that SPOP removes the members that it returns', (t) => {
  const pop: Line[] = [
    ['smembers k', array('abc')],
    ['spop k 1', array('a'), array('b')],
  ];
  t.true(isAccepted(...pop, ['smembers k', array('bc'), array('ac')]));
  t.false(isAccepted(...pop, ['smembers k', array('bc'), array('bc')]));
});

test('the comparison with Redis accepts other digits of a score only if they are the shortest for the same double', (t) => {
  const accepts = (redis: string, keyval: string): boolean =>
    isAccepted(['zscore k m', `,${redis}\r\n`, `,${keyval}\r\n`]);
  t.true(accepts('99999999999999990000000', '1e+23'));
  t.false(accepts('0.1', '0.10000000000000001'));
  t.false(accepts('0.30000000000000004', '0.3'));
  t.false(accepts('1000', '1e+3'));
  t.false(accepts('-0', '0'));
});
