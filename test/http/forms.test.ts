/** Multipart parsing, and forms that overwrite a key. */
import test from 'ava';
import { parseForm } from '../../src/http/forms.ts';
import fc from '../helpers/fast-check.ts';
import { httpOf } from '../helpers/http.ts';
import { readyNode } from '../helpers/node.ts';

const TYPE = 'multipart/form-data; boundary=b';
const FORM = { 'content-type': 'application/x-www-form-urlencoded' };

const part = (parameters: string, content: string): string =>
  `--b\r\nContent-Disposition: form-data; ${parameters}\r\n\r\n${content}\r\n`;
const KEY = part('name=key', 'k');
const END = '--b--\r\n';

function parsedValue(body: string, type = TYPE): string {
  return parseForm(type, Buffer.from(body, 'latin1')).value.toString('latin1');
}

test('parseForm returns the bytes of a multipart value unchanged', (t) => {
  for (const value of ['', '\xef\xbb\xbfv', '\xff\0', '\r\n', 'a\nb\r\n\r\n', 'x--b', '\r\n--'])
    t.is(parsedValue(`${KEY}${part('name="value"', value)}${END}`), value);
});

test('parseForm returns the same bytes that FormData encoded', async (t) => {
  const property = fc.property(fc.uint8Array(), async (bytes) => {
    const form = new FormData();
    form.set('value', new Blob([bytes]), 'a"; name="key');
    form.set('key', 'é');
    const encoded = new Response(form);
    const parsed = parseForm(`${encoded.headers.get('content-type')}`, Buffer.from(await encoded.arrayBuffer()));
    t.deepEqual(parsed, { key: Buffer.from('é'), value: Buffer.from(bytes) });
  });
  await fc.assert(property, { seed: 1, numRuns: 30 });
});

test('parseForm accepts the header and boundary variations that MIME allows', (t) => {
  const bodies = [
    `${KEY}${part("name=value; filename=a.txt; filename*=utf-8''a.txt", 'v')}--b--`,
    `${KEY}${part('filename="x\\"; name=key"; NAME="value"', 'v')}${END}`,
    `${KEY}${part('\r\n\tname=value', 'v')}${END}`,
    `${KEY}${part('name=value\r\nContent-Transfer-Encoding: BASE64', 'dg==')}${END}`,
    `preamble\r\n${KEY}--b \r\nContent-Type: text/plain\r\ncontent-disposition:form-data;name=value\r\n\r\nv\r\n${END}epilogue`,
  ];
  for (const body of bodies) t.is(parsedValue(body), 'v', body);
  t.is(parsedValue(`${KEY}${part('name=value', 'v')}${END}`, 'Multipart/Form-Data; charset=utf-8; Boundary="b"'), 'v');
  t.is(parsedValue(`${KEY}--b\r\nContent-Disposition: form-data; name=value\r\n\r\n${END}`), '');
});

test('parseForm rejects a malformed or truncated multipart form with an error that says what is wrong', (t) => {
  const value = part('name=value', 'v');
  const cases: [string, RegExp][] = [
    [`${KEY}${value}`, /closing boundary/],
    [`${KEY}${part('name=value', 'a\r\n--bc')}${END}`, /line break/],
    [`${KEY}${part('name=value', 'a\r\n--b--c')}${END}`, /line break/],
    [`${KEY}${part('filename=value', 'v')}${END}`, /with a name/],
    [`${KEY}${value}${value}${END}`, /once/],
    [`${KEY}${KEY}${END}`, /needs the fields/],
    [`${KEY}${part('name=value\r\nContent-Transfer-Encoding: quoted-printable', '=41')}${END}`, /not supported/],
    [`${KEY}${part('name=value\r\nContent-Transfer-Encoding: base64', 'd!g')}${END}`, /base64/],
  ];
  for (const [body, message] of cases) t.throws(() => parsedValue(body), { code: 'KV_USAGE', message });
  t.throws(() => parsedValue(`${KEY}${value}${END}`, 'multipart/form-data'), { message: /no boundary/ });
});

test('a form POST replaces an existing value only with ?overwrite', async (t) => {
  const ask = httpOf((await readyNode(t)).address);
  const { etag = '' } = (await ask('POST /kv?overwrite', 'key=k&value=1', FORM)).headers;
  for (const query of ['', '?overwrite=false'])
    t.is((await ask(`POST /kv${query}`, 'key=k&value=2', FORM)).status, 409);
  t.is((await ask('POST /kv?overwrite&ttlMs=600000', 'key=k&value=3', FORM)).status, 200);
  t.is((await ask('POST /kv?overwrite', 'key=k&value=4', { ...FORM, 'if-match': etag })).status, 412);
  const fenced = await ask('POST /kv?overwrite', 'key=k&value=5', { ...FORM, 'fencing-token': '1' });
  t.is(fenced.json.code, 'KV_FENCED');
  const { text, headers } = await ask('GET /kv/k');
  t.deepEqual([text, 'x-ttl' in headers], ['3', true]);
});
