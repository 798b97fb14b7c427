/** What each test application does: it takes a lock, makes a fenced write, and uses the storage that it is given. */
import { connect } from 'keyval';

export async function visit(name, storage) {
  const kv = await connect(process.env.KEYVAL_URL, { name });
  const warnings = [];
  kv.on('warning', (error) => warnings.push(error.message));
  try {
    await kv.lock(`{${name}}`, async (lock) => {
      await kv.put(`{${name}}.total`, '12', { fence: lock });
      // The thread that renews the lease has a second connection, so this shows that the thread was built and runs.
      while (warnings.length === 0 && (await countConnections(kv, name)) < 2)
        await new Promise((wake) => setTimeout(wake, 20));
    });
    await storage.setItem(name, { visits: 1 });
    return { total: await kv.get(`{${name}}.total`), item: await storage.getItem(name), warnings };
  } finally {
    await kv.close();
  }
}

async function countConnections(kv, name) {
  return (await kv.connections()).flatMap((node) => node.connections).filter((each) => each.name === name).length;
}
