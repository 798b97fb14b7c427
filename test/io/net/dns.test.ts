/** DNS lookups through the system resolver and through configured DNS servers. */
import test from 'ava';
import { lookUpsOf } from '../../../src/io/net/dns.ts';
import { DnsServer } from '../../helpers/dns-server.ts';

test('lookups at a configured DNS server return IPv4 and IPv6 addresses and SRV targets with their ports', async (t) => {
  const server = await DnsServer.start(t, {
    'kv.test': { A: ['10.0.0.1', '10.0.0.2'], AAAA: ['fd00:0:0:0:0:0:0:1'] },
    '_keyval._tcp.kv.test': { SRV: ['kv-0.kv.test:7000', 'kv-1.kv.test:7001'] },
  });
  const lookUps = lookUpsOf([server.address]);
  t.deepEqual([...(await lookUps.hosts('KV.test'))].sort(), ['10.0.0.1', '10.0.0.2', 'fd00::1']);
  t.deepEqual(await lookUps.services('_keyval._tcp.kv.test'), [
    { host: 'kv-0.kv.test', port: 7000 },
    { host: 'kv-1.kv.test', port: 7001 },
  ]);
});

test('a name without an AAAA record resolves to its IPv4 address', async (t) => {
  const server = await DnsServer.start(t, { 'v4.test': { A: ['10.0.0.1'] } });
  t.deepEqual(await lookUpsOf([server.address]).hosts('v4.test'), ['10.0.0.1']);
});

test('a DNS error says whether the name does not exist, has no such record, or no server replied', async (t) => {
  const server = await DnsServer.start(t, { 'kv.test': { A: ['10.0.0.1'] }, 'empty.test': {} });
  const lookUps = lookUpsOf([server.address]);
  const missing = { message: 'this name does not exist, or has no address (ENOTFOUND)' };
  await t.throwsAsync(lookUps.hosts('other.test'), missing);
  await t.throwsAsync(lookUps.services('other.test'), missing);
  await t.throwsAsync(lookUps.hosts('empty.test'), {
    message: 'this name has no records of the requested type (ENODATA)',
  });
  await t.throwsAsync(lookUps.services('kv.test'), {
    message: 'this name has no records of the requested type (ENODATA)',
  });
  server.isSilent = true;
  await t.throwsAsync(lookUps.hosts('kv.test'), { message: /^no DNS server responded \(\w+\)$/ });
});

test('without configured DNS servers, lookups use the system resolver, including the hosts file', async (t) => {
  const found = await lookUpsOf([]).hosts('localhost');
  t.true(found.length > 0 && found.every((address) => address === '127.0.0.1' || address === '::1'));
});

test('SRV targets are resolved at the configured DNS server, and returned as names if it does not know them', async (t) => {
  const server = await DnsServer.start(t, {
    'keyval.service.consul': { SRV: ['one.node.dc1.consul:7000', 'db2.example:7001'] },
    'one.node.dc1.consul': { A: ['10.0.0.1'], AAAA: ['fd00:0:0:0:0:0:0:1'] },
  });
  t.deepEqual(await lookUpsOf([server.address]).services('keyval.service.consul'), [
    { host: '10.0.0.1', port: 7000, foundAs: 'one.node.dc1.consul' },
    { host: 'fd00::1', port: 7000, foundAs: 'one.node.dc1.consul' },
    { host: 'db2.example', port: 7001 },
  ]);
});
