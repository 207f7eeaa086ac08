// A rate limiter: each user gets five requests a minute. Copies of this program share the limit.
import { connect } from 'repram-node/client';

const repram = connect();
const user = process.argv[2] ?? 'ada';

for (let i = 0; i < 8; i++) {
  // The first request starts the window, and later ones keep its expiry.
  const { counted, expiresIn } = await repram.increment(`requests/${user}`, { limit: 5, initialTtl: '1m' });
  console.log(counted ? 'allowed' : `rejected; try again in ${expiresIn} s`);
}
