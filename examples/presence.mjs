// Ten workers announce their presence, then nine stop. Their keys disappear when the TTL runs out.
import { connect } from 'repram-node/client';

const repram = connect();
const ttl = process.argv[2] ?? '5s';
const names = Array.from({ length: 10 }, (_, i) => `workers/${i}`);
const workers = await Promise.all(names.map((name) => repram.keep(name, 'at work', { ttl })));
let present = await repram.list('workers/', { values: true });
console.log('present:', present.length);

for (const worker of workers.slice(1)) worker.stop();
console.log('nine workers stopped; waiting for their keys to expire in', ttl);
for await (const _ of repram.watch('workers/')) {
  present = await repram.list('workers/', { values: true });
  if (present.length === 1) break;
}
for (const worker of present) console.log('present:', worker.key, worker.text());
