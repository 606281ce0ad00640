import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.kv.GetResponse;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.watch.WatchResponse;
import java.util.concurrent.CompletableFuture;

/** Reads a setting and watches it for changes. */
class ConfigExample {
  private static final ByteSequence KEY = bytes("/config/log-level");

  public static void main(String[] args) throws Exception {
    try (Client client = Client.builder().endpoints("http://localhost:2379").build()) {
      client.getKVClient().put(KEY, bytes("info")).get();
      GetResponse current = client.getKVClient().get(KEY).get();
      System.out.println("log level: " + current.getKvs().get(0).getValue());

      // The watch starts at the revision after the read, so it misses no change.
      WatchOption option =
          WatchOption.builder().withRevision(current.getHeader().getRevision() + 1).build();
      CompletableFuture<WatchResponse> change = new CompletableFuture<>();
      client.getWatchClient().watch(KEY, option, change::complete, change::completeExceptionally);
      client.getKVClient().put(KEY, bytes("debug")).get();
      System.out.println("log level: " + change.get().getEvents().get(0).getKeyValue().getValue());
    }
  }

  private static ByteSequence bytes(String text) {
    return ByteSequence.from(text, UTF_8);
  }
}
