import test from 'ava';
import { acceptedDifferences } from '../../../tools/fuzz/redis/compare.ts';

function isAccepted(name: string, redis: string, keyval: string, queued: string[] = []): boolean {
  return (
    acceptedDifferences({ args: [name], queued: queued.map((one) => [one]), redis, keyval, elapsedMs: 500 }) !== null
  );
}

test('the comparison with Redis lets a TTL differ only by the time that has passed', (t) => {
  t.true(isAccepted('PTTL', ':3600000\r\n', ':3599600\r\n'));
  t.false(isAccepted('PTTL', ':3600000\r\n', ':3599000\r\n'));
  t.false(isAccepted('TTL', ':3600\r\n', ':3598\r\n'));
  t.false(isAccepted('TTL', ':-1\r\n', ':-2\r\n'));
});

test('the comparison with Redis tolerates no difference in a counter, even next to a TTL in a block', (t) => {
  t.true(isAccepted('EXEC', '*2\r\n:3600\r\n:5\r\n', '*2\r\n:3599\r\n:5\r\n', ['ttl', 'incr']));
  t.false(isAccepted('EXEC', '*2\r\n:3600\r\n:5\r\n', '*2\r\n:3600\r\n:6\r\n', ['ttl', 'incr']));
});

test('the comparison with Redis distinguishes the encodings of nil', (t) => {
  t.false(isAccepted('EXEC', '*-1\r\n', '$-1\r\n'));
});
