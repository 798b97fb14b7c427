import keyvalDriver from 'keyval/unstorage';
import { createStorage } from 'unstorage';
import { visit } from '../../../visit.js';

export const dynamic = 'force-dynamic';

const storage = createStorage();
storage.mount('/', keyvalDriver({ url: process.env.KEYVAL_URL }));

export async function GET() {
  return Response.json(await visit('next', storage));
}
