/** Tests which secret files count as readable by all users. */
import { chmodSync } from 'node:fs';
import { dirname } from 'node:path';
import test from 'ava';
import { isExposedFile, isSecretMount } from '../../../src/io/fs/exposed-file.ts';
import { needs } from '../../helpers/needs.ts';
import { secretFile } from '../../helpers/secret-file.ts';

needs('linux')('a file is exposed only if other users can read it and enter its directory', (t) => {
  const path = secretFile(t, 'swordfish');
  for (const [directoryMode, fileMode, isExposed] of [
    [0o755, 0o644, true],
    [0o755, 0o640, false],
    [0o700, 0o644, false],
  ] as const) {
    chmodSync(dirname(path), directoryMode);
    chmodSync(path, fileMode);
    t.is(isExposedFile(path), isExposed);
  }
  t.false(isExposedFile(`${path}.absent`));
  t.false(isExposedFile('/dev/null'));
});

test("the secret mounts of containers are recognized, but systemd's read-only /etc is not one", (t) => {
  const mountInfo = [
    '1 0 8:1 / / ro,relatime - ext4 /dev/sda1 rw',
    '2 1 8:1 /etc /etc ro,relatime - ext4 /dev/sda1 rw',
    '3 1 0:50 / /secret ro,relatime - tmpfs tmpfs rw',
    '4 1 8:2 /srv/key /my\\040key ro - ext4 /dev/sda2 rw',
    '5 1 8:2 / /home rw - ext4 /dev/sda2 rw',
  ].join('\n');
  for (const path of ['/secret/..2026/secret', '/my key', '/run/secrets/keyval'])
    t.true(isSecretMount(path, mountInfo), path);
  for (const path of ['/etc/keyval/secret', '/secret-2', '/home/anna/secret'])
    t.false(isSecretMount(path, mountInfo), path);
  t.false(isSecretMount('/secret/secret', ''));
});
