/** A write that tries to carry a fence but has no valid token is rejected. It is never applied unfenced. */
import test from 'ava';
import { httpOf } from '../helpers/http.ts';
import { FileNode } from '../helpers/node.ts';

const shared = new FileNode();
const FORM = { 'content-type': 'application/x-www-form-urlencoded' };

const invalid: readonly (readonly [headers: Record<string, string>, message: RegExp])[] = [
  [{ 'fencing-token': '' }, /got an empty value$/],
  [{ 'fencing-token': '', 'fencing-key': 'job' }, /got an empty value$/],
  [{ 'fencing-key': 'job' }, /^Fencing-Key requires Fencing-Token/],
  [{ 'fencing-key': '' }, /^Fencing-Key requires Fencing-Token/],
  [{ 'fencing-token': 'KV_LOCK_BUSY' }, /decimal integer, got .*KV_LOCK_BUSY/],
  [{ 'fencing-token': '-1' }, /decimal integer/],
  [{ 'fencing-token': '7, 7' }, /decimal integer/],
  [{ 'fencing-token': `${2n ** 64n}` }, /64-bit/],
  [{ 'fencing-token': '0' }, /positive .* got '0'/],
];

for (const [index, [headers, message]] of invalid.entries()) {
  test(`a write with the invalid fencing headers ${JSON.stringify(headers)} gets 400 and changes nothing`, async (t) => {
    const ask = httpOf((await shared.node()).address);
    const client = await shared.client();
    const [present, absent] = [`{job}present-${index}`, `{job}absent-${index}`];
    const revision = await client.put(present, 'before');
    for (const { status, json } of [
      await ask(`PUT /kv/${present}`, 'after', headers),
      await ask(`DELETE /kv/${present}`, '', headers),
      await ask(`POST /kv/${absent}`, 'after', headers),
      await ask('POST /kv', `key=${absent}&value=after`, { ...FORM, ...headers }),
    ]) {
      t.is(status, 400);
      t.regex(json.message, message);
    }
    t.like(await client.getEntry(present), { value: 'before', revision });
    t.is(await client.get(absent), null);
  });
}
