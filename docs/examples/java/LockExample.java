import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.kv.GetResponse;
import java.util.Collections;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;

/** Protects a counter with a distributed lock. */
class LockExample {
  private static final ByteSequence COUNTER = bytes("/counter");

  public static void main(String[] args) throws Exception {
    try (Client client = Client.builder().endpoints("http://localhost:2379").build()) {
      client.getKVClient().put(COUNTER, bytes("0")).get();
      ExecutorService pool = Executors.newCachedThreadPool();
      Callable<Integer> worker = () -> increment(client);
      try {
        for (Future<Integer> result : pool.invokeAll(Collections.nCopies(5, worker))) {
          result.get();
        }
      } finally {
        pool.shutdown();
      }
      System.out.println("counter: " + readCounter(client));
    }
  }

  private static int increment(Client client) throws Exception {
    // If this process crashes, the lease expires and releases the lock.
    long lease = client.getLeaseClient().grant(30).get().getID();
    ByteSequence key = client.getLockClient().lock(bytes("/locks/counter"), lease).get().getKey();
    try {
      int value = readCounter(client) + 1;
      client.getKVClient().put(COUNTER, bytes(Integer.toString(value))).get();
      return value;
    } finally {
      client.getLockClient().unlock(key).get();
    }
  }

  private static int readCounter(Client client) throws Exception {
    GetResponse response = client.getKVClient().get(COUNTER).get();
    return Integer.parseInt(response.getKvs().get(0).getValue().toString());
  }

  private static ByteSequence bytes(String text) {
    return ByteSequence.from(text, UTF_8);
  }
}
