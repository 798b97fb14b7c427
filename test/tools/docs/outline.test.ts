/** Tests how the site's navigation follows the manual's index. */
import test from 'ava';
import { outlineOf } from '../../../tools/docs/outline.ts';

const INDEX = `# Manual

Start with the [tutorial](guide/tutorial.md), or with [caching](guide/caching.md).

## Tasks

Most tasks need a [client](guide/client.md).

| Cache a value | [cached](guide/caching.md#cached) |

## Guide

The [rules](reference/locks.md) are elsewhere.

- [Locks](guide/locks.md#leases) and
  [client](guide/client.md)
- [Caching](guide/caching.md), [locks again](guide/locks.md) and [another site](https://example.org/a.md)

## Reference

- [Locks](reference/locks.md)

## Internals

See the [protocol](internals/protocol.md) and [CONTRIBUTING.md](../CONTRIBUTING.md).
`;

test('the lists of the index order the pages, regardless of earlier links in a table or in text', (t) => {
  const { start, sections } = outlineOf(INDEX, []);
  t.deepEqual(start, ['README.md', 'docs/README.md', 'docs/guide/tutorial.md']);
  t.deepEqual(
    [...sections],
    [
      ['Guide', ['docs/guide/locks.md', 'docs/guide/client.md', 'docs/guide/caching.md']],
      ['Reference', ['docs/reference/locks.md']],
      ['Internals', ['docs/internals/protocol.md', 'CONTRIBUTING.md']],
    ],
  );
});

test('a page that the index omits joins the section of its folder, or the start if there is none', (t) => {
  const { start, sections } = outlineOf(INDEX, ['docs/reference/caching.md', 'docs/reference/locks.md', 'docs/faq.md']);
  t.deepEqual(sections.get('Reference'), ['docs/reference/locks.md', 'docs/reference/caching.md']);
  t.is(start.at(-1), 'docs/faq.md');
});
