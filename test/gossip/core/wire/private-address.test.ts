import test from 'ava';
import { isPrivateAddress } from '../../../../src/gossip/core/wire/private-address.ts';

const privateOf = (hosts: string[]): string[] => hosts.filter((host) => isPrivateAddress(`${host}:8000`));

test('V4: isPrivateAddress accepts private and loopback addresses in every notation that sockets report', (t) => {
  const hosts =
    '10.0.0.1 127.3.2.1 172.16.0.1 172.31.9.9 192.168.0.2 169.254.1.1 100.64.0.1 100.127.0.1 [::1] ::1 [fd12::1] fe80::1%eth0 ::ffff:10.0.0.1 [::ffff:10.0.0.1]'.split(
      ' ',
    );
  t.deepEqual(privateOf(hosts), hosts);
});

test('V4: isPrivateAddress rejects addresses next to the private ranges, and host names that look like private IPs', (t) => {
  const hosts =
    '110.0.0.1 172.15.0.1 172.32.0.1 192.169.0.1 100.63.0.1 100.128.0.1 [::10] [fd::1] [2001:db8::1] ::ffff:192.0.2.1 10.0.0.1.example ?'.split(
      ' ',
    );
  t.deepEqual(privateOf(hosts), []);
});
