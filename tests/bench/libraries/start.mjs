// Starts a cluster with the test library for Node.js, and creates a topic.
import { withKafka } from '../../../testkit/node/index.js'

await withKafka(kafka => kafka.topic('orders'))()
