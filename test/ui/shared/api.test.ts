import test from 'ava';
import { Api, type ApiError } from '../../../src/ui/shared/api.ts';

const { fetch } = globalThis;

for (const [status, code] of [
  [401, 'KV_UNAUTHORIZED'],
  [502, 'KV_UNREACHABLE'],
] as const) {
  test.serial(`a response with status ${status} whose body is interrupted fails with ${code}`, async (t) => {
    const body = new ReadableStream({ start: (controller) => controller.error(new Error('aborted')) });
    globalThis.fetch = async () => new Response(body, { status });
    t.teardown(() => {
      globalThis.fetch = fetch;
    });
    const rejections: ApiError[] = [];
    const error = await t.throwsAsync(new Api(null, (rejection) => rejections.push(rejection)).request('whoami'), {
      code,
    });
    t.deepEqual(rejections, status === 401 ? [error] : []);
  });
}
