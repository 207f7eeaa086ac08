// Two agents hand over a document: one writes it while the other waits for it.
import { connect } from 'repram-node/client';

const repram = connect();

async function writer() {
  await repram.put('handover/report', { title: 'What I found', pages: 3 }, { ttl: '10m' });
}

async function reader() {
  const report = await repram.wait('handover/report');
  console.log('received', report.json());
}

await Promise.all([reader(), writer()]);
