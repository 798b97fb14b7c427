/**
 * Runs an object on a worker thread and lets the parent call its methods. The worker module passes the object to
 * `serve`. In the parent, `startThread` returns a proxy whose methods return promises.
 */
import { once } from 'node:events';
import { parentPort, Worker } from 'node:worker_threads';

type Calls<T> = {
  readonly [K in keyof T]: T[K] extends (...args: infer A) => infer R ? (...args: A) => Promise<Awaited<R>> : never;
};

interface Call {
  readonly id: number;
  readonly name: string;
  readonly args: readonly unknown[];
}

interface Answer {
  readonly id: number;
  readonly result?: unknown;
  readonly error?: unknown;
}

export interface Thread<T> extends AsyncDisposable {
  readonly calls: Calls<T>;
  /** Rejects if the thread exits with an uncaught error. */
  readonly broken: Promise<never>;
}

/** Starts `module` on a worker thread, and resolves when it has called `serve`. Rejects if it fails before that. */
export async function startThread<T extends object>(module: URL, workerData: unknown): Promise<Thread<T>> {
  const worker = new Worker(module, { workerData });
  const waiting: Map<number, (answer: Answer) => void> = new Map();
  const broken = once(worker, 'error').then(([error]) => {
    throw error;
  });
  broken.catch(() => undefined);
  await Promise.race([once(worker, 'message'), broken]);
  worker.on('message', (answer: Answer) => {
    waiting.get(answer.id)?.(answer);
    waiting.delete(answer.id);
  });
  let lastId = 0;
  const call = async (name: string, args: readonly unknown[]): Promise<unknown> => {
    lastId += 1;
    const id = lastId;
    const answered = new Promise<Answer>((resolve) => waiting.set(id, resolve));
    worker.postMessage({ id, name, args } satisfies Call);
    const answer = await Promise.race([answered, broken]);
    if ('error' in answer) throw answer.error;
    return answer.result;
  };
  const calls = new Proxy({} as Calls<T>, {
    get:
      (_, name) =>
      (...args: unknown[]) =>
        call(String(name), args),
  });
  return { calls, broken, [Symbol.asyncDispose]: async () => void (await worker.terminate()) };
}

export function serve<T extends object>(served: T): void {
  parentPort?.on('message', async ({ id, name, args }: Call) => {
    const method = served[name as keyof T] as (...args: readonly unknown[]) => unknown;
    try {
      parentPort?.postMessage({ id, result: await method.apply(served, args as unknown[]) } satisfies Answer);
    } catch (error) {
      parentPort?.postMessage({ id, error } satisfies Answer);
    }
  });
  parentPort?.postMessage('serves');
}
