export default {
  compatibilityDate: '2025-01-01',
  storage: { shared: { driver: 'keyval/unstorage', url: process.env.KEYVAL_URL } },
};
