/** Tests the parsing of `--join` values. */
import test from 'ava';
import { parseJoinSource } from '../../src/base/join-source.ts';

test('parseJoinSource accepts addresses and dns:, srv: and multicast sources in any letter case', (t) => {
  const texts = (...given: readonly string[]): (string | undefined)[] => given.map((one) => parseJoinSource(one)?.text);
  t.deepEqual(texts('10.0.0.1', ' KV-1.example:7000', '[FD00::1]:7000'), [
    '10.0.0.1:6234',
    'kv-1.example:7000',
    '[fd00::1]:7000',
  ]);
  t.deepEqual(texts('dns:kv', 'DNS:kv.example.:7000', 'Srv:_keyval._tcp.kv.example'), [
    'dns:kv:6234',
    'dns:kv.example.:7000',
    'srv:_keyval._tcp.kv.example',
  ]);
  t.deepEqual(texts('multicast', 'Multicast:239.1.2.3', 'multicast:224.0.0.99:7000'), [
    'multicast:239.255.62.34:6234',
    'multicast:239.1.2.3:6234',
    'multicast:224.0.0.99:7000',
  ]);
  t.like(parseJoinSource('dns:kv', 7000), { kind: 'dns', name: 'kv', port: 7000 });
});

test('parseJoinSource returns null for malformed sources', (t) => {
  const wrong = [
    '',
    'dns:',
    'dns:7000',
    'dns:kv:0',
    'dns:kv:70000',
    'dns:a..b',
    'srv:',
    'srv:kv:7000',
    '10.0.0.1:0',
    'a b',
    'multicast:',
    'multicast:10.0.0.1',
    'multicast:kv:7000',
    'multicast:239.1.2.3:0',
  ];
  t.deepEqual(
    wrong.filter((text) => parseJoinSource(text) !== null),
    [],
  );
});
