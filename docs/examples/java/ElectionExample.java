import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.Election;
import io.etcd.jetcd.election.CampaignResponse;
import io.etcd.jetcd.election.LeaderKey;
import java.util.concurrent.Future;

/** Elects a leader, then fails over to a standby. */
class ElectionExample {
  private static final ByteSequence NAME = bytes("/elections/scheduler");

  public static void main(String[] args) throws Exception {
    try (Client client = Client.builder().endpoints("http://localhost:2379").build()) {
      Election election = client.getElectionClient();
      LeaderKey active = campaign(client, "node-a").get().getLeader();
      Future<CampaignResponse> elected = campaign(client, "node-b");
      System.out.println("leader: " + election.leader(NAME).get().getKv().getValue());

      election.resign(active).get();
      LeaderKey standby = elected.get().getLeader();
      System.out.println("leader: " + election.leader(NAME).get().getKv().getValue());
      election.resign(standby).get();
    }
  }

  /** Completes when the candidate is elected. It leads until it resigns or its lease ends. */
  private static Future<CampaignResponse> campaign(Client client, String node) throws Exception {
    long lease = client.getLeaseClient().grant(30).get().getID();
    return client.getElectionClient().campaign(NAME, lease, bytes(node));
  }

  private static ByteSequence bytes(String text) {
    return ByteSequence.from(text, UTF_8);
  }
}
