/**
 * Fails a test file whose thread does not exit after its tests, and names what is still open. ava's own idle limit is
 * not enough: if it expires during the period of any earlier `t.timeout`, ava ignores it and waits forever.
 */
import { registerCompletionHandler } from 'ava';

interface Handle {
  readonly is_active: boolean;
  readonly is_referenced?: boolean;
}

export default function watchExit(limitMs: number): void {
  const fail = (): never => {
    const { libuv } = process.report.getReport() as { libuv: readonly Handle[] };
    const handles = libuv.filter((handle) => handle.is_active && handle.is_referenced);
    const open = `${process.getActiveResourcesInfo().join(', ')} ${JSON.stringify(handles)}`;
    throw new Error(`the test file did not exit within ${limitMs} ms of its last test; close these resources: ${open}`);
  };
  registerCompletionHandler(() => void setTimeout(fail, limitMs).unref());
}
