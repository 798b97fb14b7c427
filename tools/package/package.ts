/** `npm run package`: builds the Debian package for this machine's architecture and prints its path. */
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { oneOf, runTool, text, whole } from '../options.ts';
import { buildDeb } from './deb.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));

await runTool(
  {
    name: 'package',
    about: 'Builds a Debian package of keyval with its own Node.js. Needs dpkg, and no root.',
    options: {
      out: text('directory for the package', join('.cache', 'package')),
      revision: whole('Debian revision, which follows the version', 1),
      maintainer: text('who answers for the package', 'keyval contributors <keyval@keyval.invalid>'),
      compression: oneOf('compression of the files', ['xz', 'gzip', 'none'], 'gzip'),
    },
  },
  async (options) => {
    console.log(await buildDeb(root, { ...options, out: resolve(options.out) }));
    return 0;
  },
);
