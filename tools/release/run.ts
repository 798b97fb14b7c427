/** `npm run release`: releases the current commit. */
import { resolve } from 'node:path';
import { root } from '../cluster/checkout.ts';
import { flag, runTool, text } from '../options.ts';
import { release } from './release.ts';

await runTool(
  {
    name: 'release',
    about:
      'Tests the current commit, compares its speed with the previous release, builds its tarball and Debian ' +
      'package, tags it and starts the next version. It pushes and publishes nothing.',
    options: {
      out: text('output directory', '.cache/release'),
      next: text('the version after this release, instead of the next minor version', null),
      maintainer: text("the maintainer of the Debian package, as 'NAME <USER@HOST>'", null),
      tested: flag('skip .ci/run --full, because it has passed on this commit'),
    },
  },
  async (options) => {
    const out = resolve(options.out);
    const tag = release(root, { ...options, out });
    console.log(`Tagged ${tag}, and wrote its packages to ${out}. To share it, run: git push --follow-tags`);
    return 0;
  },
);
