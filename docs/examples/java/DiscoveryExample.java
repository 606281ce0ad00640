import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.kv.GetResponse;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.support.Observers;
import io.etcd.jetcd.watch.WatchResponse;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/** Registers two service instances with leases. The one that stops renewing disappears. */
class DiscoveryExample {
  private static final ByteSequence PREFIX = bytes("/services/web/");

  public static void main(String[] args) throws Exception {
    try (Client client = Client.builder().endpoints("http://localhost:2379").build()) {
      long healthy = register(client, "web-1:8080");
      client.getLeaseClient().keepAlive(healthy, Observers.observer(response -> {}));
      register(client, "web-2:8080"); // Never renewed, as if it had crashed.
      long revision = printInstances(client);

      WatchOption option = WatchOption.builder().isPrefix(true).withRevision(revision + 1).build();
      CompletableFuture<WatchResponse> event = new CompletableFuture<>();
      client.getWatchClient().watch(PREFIX, option, event::complete, event::completeExceptionally);
      event.get();
      printInstances(client);
      client.getLeaseClient().revoke(healthy).get();
    }
  }

  /** Attaches the address to a new lease and returns the lease ID. */
  private static long register(Client client, String address) throws Exception {
    long lease = client.getLeaseClient().grant(5).get().getID();
    PutOption option = PutOption.builder().withLeaseId(lease).build();
    client.getKVClient().put(PREFIX.concat(bytes(address)), bytes(address), option).get();
    return lease;
  }

  /** Prints the registered addresses and returns the revision of the read. */
  private static long printInstances(Client client) throws Exception {
    GetResponse response =
        client.getKVClient().get(PREFIX, GetOption.builder().isPrefix(true).build()).get();
    List<String> addresses =
        response.getKvs().stream().map(kv -> kv.getValue().toString()).toList();
    System.out.println("instances: " + String.join(" ", addresses));
    return response.getHeader().getRevision();
  }

  private static ByteSequence bytes(String text) {
    return ByteSequence.from(text, UTF_8);
  }
}
