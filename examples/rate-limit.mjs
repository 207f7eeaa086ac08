// A rate limiter: each user gets five requests a minute. Copies of this program share the limit.
import { connect } from 'repram-node/client';

const repram = connect();
const LIMIT = 5;

/** The first request starts the window. Later ones keep its expiry, and rejected ones write nothing. */
async function isAllowed(user) {
  const count = (entry) => {
    const used = entry?.json() ?? 0;
    return used < LIMIT ? used + 1 : undefined;
  };
  return (await repram.update(`requests/${user}`, count, { initialTtl: '1m' })) !== undefined;
}

const user = process.argv[2] ?? 'ada';
for (let i = 0; i < 8; i++) console.log((await isAllowed(user)) ? 'allowed' : 'rejected');
