/** Tests how the site follows, translates and checks the links of the manual. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { findBrokenLinks } from '../../../tools/docs/links.ts';
import { collectSources } from '../../../tools/docs/pages.ts';
import { siteLinkOf } from '../../../tools/docs/paths.ts';

function folderWith(t: ExecutionContext, files: Record<string, string>): string {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-test-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text);
  }
  return folder;
}

test('a link to a page, a source file or a folder leads to its page, and other links stay unchanged', (t) => {
  const translations = {
    'locks.md#a--b': 'locks.html#a--b',
    '../../README.md': '../../index.html',
    '/CHANGELOG.md': '../../CHANGELOG.html',
    '../../examples/compose.yaml': '../../examples/compose.yaml.html',
    '../internals/': '../internals.html',
    './': '../guide.html',
    '../images/lease.svg': '../images/lease.svg',
    '#leases': '#leases',
    'https://example.org/a.md': 'https://example.org/a.md',
  };
  for (const [link, expected] of Object.entries(translations)) t.is(siteLinkOf(link, 'docs/guide/a.md'), expected);
});

test('the site includes linked files, folders and images, but no file that only code mentions', (t) => {
  const root = folderWith(t, {
    'docs/a.md': '[examples](../examples/) ![picture](a.png) `[code](b.md)` [missing](c.md) [outside](../..)',
    'docs/a.png': '',
    'docs/b.md': '',
    'examples/run.py': 'print(1)\n',
  });
  const { pages, images } = collectSources(root, ['docs/a.md']);
  t.deepEqual([...pages.keys()], ['docs/a.md', 'examples', 'examples/run.py']);
  t.regex(pages.get('examples/run.py') ?? '', /```python\nprint\(1\)\n```/);
  t.deepEqual(images, ['docs/a.png']);
});

test('the check for broken links reports missing pages, images and anchors', (t) => {
  const good = ['#top', 'docs/a.html', 'docs/a.html#%C3%A4', 'https://example.org/missing'];
  const bad = ['#bottom', 'docs/b.html', 'docs/a.html#top', '../index.html'];
  const site = folderWith(t, {
    'index.html': `<h1 id="top">${[...good, ...bad].map((link) => `<a href="${link}">`).join('')}<img src="a.png">`,
    'docs/a.html': '<h1 id="ä"><a href="../index.html#top">',
  });
  t.deepEqual(
    findBrokenLinks(site),
    [...bad, 'a.png'].map((link) => `index.html: ${link}`),
  );
});
