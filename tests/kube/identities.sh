# Who is who in the cluster: keys, certificates, tokens, kubeconfigs.
# Sourced by up.sh, never run.
#
# A user is a random token in a file that the API server reads; certificates are
# only where Kubernetes takes nothing else. RBAC holds for all but admin.
# shellcheck shell=bash disable=SC2154  # lib.sh sets the names

make_identities() {
  make_authority
  make_store_certificates
  make_certificate apiserver "/CN=kube-apiserver" \
    "IP:$control_address,IP:127.0.0.1,IP:${services}1,DNS:localhost,DNS:kubernetes,DNS:kubernetes.default,DNS:kubernetes.default.svc,DNS:kubernetes.default.svc.cluster.local"
  make_certificate kubelet-client "/CN=kube-apiserver" ""
  openssl genrsa -out "$state/pki/service-accounts.key" 2048 2>/dev/null

  local number
  : >"$state/pki/tokens.csv"
  make_user admin system:masters "$state/kubeconfig"
  make_user system:kube-controller-manager "" "$state/pki/controller-manager.kubeconfig"
  make_user system:kube-scheduler "" "$state/pki/scheduler.kubeconfig"
  make_user system:coredns "" "$state/pki/coredns.kubeconfig"
  make_user system:kube-proxy "" "$state/pki/kube-proxy.kubeconfig"
  for number in "${node_numbers[@]}"; do
    make_user "system:node:node-$number" system:nodes "$state/pki/node-$number.kubeconfig"
  done
}

make_authority() {
  openssl req -x509 -newkey rsa:2048 -nodes -days 30 -subj /CN=kvorum-kube \
    -keyout "$state/pki/ca.key" -out "$state/pki/ca.crt" 2>/dev/null
}

make_certificate() {
  local name=$1 subject=$2 alternatives=$3
  openssl req -newkey rsa:2048 -nodes -subj "$subject" \
    -keyout "$state/pki/$name.key" -out "$state/pki/$name.csr" 2>/dev/null
  openssl x509 -req -days 30 -in "$state/pki/$name.csr" -out "$state/pki/$name.crt" \
    -CA "$state/pki/ca.crt" -CAkey "$state/pki/ca.key" -CAcreateserial \
    -extfile <(echo "${alternatives:+subjectAltName=$alternatives}") 2>/dev/null
}

# Follows kubeadm: a separate CA, RSA keys in PKCS #1 form, and the same names and key usages.
make_store_certificates() {
  local pki=$state/pki/etcd names=DNS:control-plane,DNS:localhost,IP:$control_address,IP:127.0.0.1,IP:::1
  mkdir -p "$pki"
  openssl genrsa -traditional -out "$pki/ca.key" 2048
  openssl req -x509 -days 30 -subj /CN=etcd-ca -key "$pki/ca.key" -out "$pki/ca.crt" \
    -addext keyUsage=critical,digitalSignature,keyEncipherment,keyCertSign -addext subjectAltName=DNS:etcd-ca
  make_store_certificate etcd/server control-plane serverAuth,clientAuth "$names"
  make_store_certificate etcd/peer control-plane serverAuth,clientAuth "$names"
  make_store_certificate apiserver-etcd-client kube-apiserver-etcd-client clientAuth ""
}

make_store_certificate() {
  local file=$state/pki/$1 common_name=$2 usages=$3 names=$4
  openssl genrsa -traditional -out "$file.key" 2048
  openssl req -x509 -days 30 -subj "/CN=$common_name" -key "$file.key" -out "$file.crt" \
    -CA "$state/pki/etcd/ca.crt" -CAkey "$state/pki/etcd/ca.key" \
    -addext basicConstraints=critical,CA:FALSE -addext keyUsage=critical,digitalSignature,keyEncipherment \
    -addext "extendedKeyUsage=$usages" ${names:+-addext "subjectAltName=$names"}
}

make_user() {
  local user=$1 group=$2 file=$3 token
  token=$(openssl rand -hex 16)
  echo "$token,$user,$user,\"$group\"" >>"$state/pki/tokens.csv"
  kubeconfig "$user" "$token" >"$file"
  chmod 600 "$file"
}

kubeconfig() {
  local user=$1 token=$2
  cat <<END
apiVersion: v1
kind: Config
current-context: kvorum
clusters:
  - name: kvorum
    cluster:
      server: https://$control_host:6443
      certificate-authority-data: $(base64 -w 0 "$state/pki/ca.crt")
contexts:
  - name: kvorum
    context: {cluster: kvorum, user: "$user"}
users:
  - name: "$user"
    user: {token: $token}
END
}
