/** The program that Bun and Deno run. */
import keyvalDriver from 'keyval/unstorage';
import { createStorage } from 'unstorage';
import { visit } from './visit.js';

const storage = createStorage({ driver: keyvalDriver({ url: process.env.KEYVAL_URL }) });
console.log(JSON.stringify(await visit(process.argv[2], storage)));
await storage.dispose();
