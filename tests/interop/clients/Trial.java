import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.ClientBuilder;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.support.Observers;
import io.etcd.jetcd.watch.WatchEvent;
import java.io.File;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;

/** The jetcd client of run.sh, which describes the arguments and the steps. */
class Trial {
  private static final long LEASE_SECONDS = 90;

  public static void main(String[] args) throws Exception {
    ByteSequence key = bytes(args[0]);
    try (Client client = connect(args[1].split(","), args[2])) {
      long lease = client.getLeaseClient().grant(LEASE_SECONDS).get().getID();
      client.getLeaseClient().keepAlive(lease, Observers.observer(renewal -> {}));

      BlockingQueue<WatchEvent> events = new LinkedBlockingQueue<>();
      WatchOption fromStart = WatchOption.builder().withRevision(1).build();
      client.getWatchClient().watch(key, fromStart, change -> events.addAll(change.getEvents()));

      PutOption withLease = PutOption.builder().withLeaseId(lease).build();
      client.getKVClient().put(key, bytes("before"), withLease).get();
      System.out.println(events.take().getKeyValue().getValue());
      while (!new File("restarted").exists()) {
        Thread.sleep(1000);
      }
      client.getKVClient().put(key, bytes("after"), withLease).get();
      System.out.println(events.take().getKeyValue().getValue());
    }
  }

  private static Client connect(String[] endpoints, String caFile) throws Exception {
    ClientBuilder builder =
        Client.builder().endpoints(endpoints).user(bytes("root")).password(bytes("secret"));
    if (!caFile.isEmpty()) {
      builder.authority("localhost").sslContext(tls -> tls.trustManager(new File(caFile)));
    }
    return builder.build();
  }

  private static ByteSequence bytes(String text) {
    return ByteSequence.from(text, UTF_8);
  }
}
