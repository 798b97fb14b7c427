/** Run this with a file size limit. It writes an oversized batch and a small one to a store, and prints the results. */
import { batchOf, copyIn, manyRows, proxyOf, step, USER } from './stores.ts';

const store = proxyOf(process.argv[2] as string, '');
await store.open(USER);
const { category, message } = await store.write(batchOf(step(0, manyRows(4000, 800)))).catch((error) => error);
await store.write(batchOf(step(0, [['a', 'one', 1]])));
console.log(JSON.stringify({ category, message, ...(await copyIn(store)) }));
