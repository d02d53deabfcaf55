// Makes calls with @grpc/grpc-js, and prints what came of each: node grpc_js.cjs HOST:PORT
const grpc = require('@grpc/grpc-js');

const same = (value) => value;
const method = (name, isStream) => ({
  path: `/test.Service/${name}`,
  requestStream: isStream,
  responseStream: isStream,
  requestSerialize: same,
  requestDeserialize: same,
  responseSerialize: same,
  responseDeserialize: same,
});
const Client = grpc.makeGenericClientConstructor({
  echo: method('Echo', false),
  large: method('Large', false),
  chat: method('Chat', true),
});
const client = new Client(process.argv[2], grpc.credentials.createInsecure());

const ask = (name, text) =>
  new Promise((resolve) => {
    const options = { deadline: Date.now() + 10000 };
    client[name](Buffer.from(text), options, (error, answer) =>
      resolve(error ? [error.code, error.details] : answer.length));
  });

const chat = (texts) =>
  new Promise((resolve) => {
    const stream = client.chat();
    const answers = [];
    stream.on('data', (answer) => {
      answers.push(answer.toString());
      if (answers.length === texts.length) stream.end();
    });
    stream.on('end', () => resolve(answers));
    texts.forEach((text) => stream.write(Buffer.from(text)));
  });

(async () => {
  const found = [
    await ask('echo', 'x'.repeat(1500000)),
    await ask('echo', 'refuse me'),
    await ask('large', '3000000'),
    (await Promise.all(Array(300).fill('x').map((text) => ask('echo', text)))).length,
    await chat(['a', 'b']),
  ];
  console.log(JSON.stringify(found));
  client.close();
})();
