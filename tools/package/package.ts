/** `npm run package`: builds the Debian package for this machine's architecture and prints its path. */
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { oneOf, runTool, text, whole } from '../options.ts';
import { buildDeb } from './deb.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));

await runTool(
  {
    name: 'package',
    about: 'Builds a Debian package of keyval that bundles Node.js. Requires dpkg, but not root.',
    options: {
      out: text('output directory', join('.cache', 'package')),
      revision: whole('Debian revision, which is appended to the version', 1),
      maintainer: text(
        'name and email address of the package maintainer',
        'keyval contributors <keyval@keyval.invalid>',
      ),
      compression: oneOf('compression format', ['xz', 'gzip', 'none'], 'gzip'),
    },
  },
  async (options) => {
    console.log(await buildDeb(root, { ...options, out: resolve(options.out) }));
    return 0;
  },
);
