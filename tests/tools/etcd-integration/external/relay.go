// Partitions: the members dial each other through a relay, which can drop the traffic between two of them.

package external

import (
	"net"
	"syscall"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/types"
)

func (p *Process) CutPeer(id types.ID)  { p.cutPeers.Store(id, true) }
func (p *Process) MendPeer(id types.ID) { p.cutPeers.Delete(id) }

// SetPaused cuts the member off from all its peers, or reconnects it.
func (p *Process) SetPaused(paused bool) { p.paused.Store(paused) }

// Relay forwards the connections of a Unix socket to the member's real peer address, until the socket is closed.
func (p *Process) Relay(listener net.Listener, network, address string) {
	for {
		in, err := listener.Accept()
		if err != nil {
			return
		}
		go func() {
			defer in.Close()
			out, err := net.Dial(network, address)
			if err != nil {
				return
			}
			defer out.Close()
			dialer := dialerOf(in.(*net.UnixConn))
			ended := make(chan struct{}, 2)
			go func() { p.forward(in, out, dialer); ended <- struct{}{} }()
			go func() { p.forward(out, in, dialer); ended <- struct{}{} }()
			<-ended
		}()
	}
}

// forward copies bytes. If a partition drops some, the connection stays silent and ends with the partition.
func (p *Process) forward(to, from net.Conn, dialer *Process) {
	buffer := make([]byte, 32<<10)
	for {
		n, readErr := from.Read(buffer)
		if p.isCutFrom(dialer) {
			break
		}
		if _, writeErr := to.Write(buffer[:n]); readErr != nil || writeErr != nil {
			return
		}
	}
	for p.isCutFrom(dialer) && !p.hasExited() {
		time.Sleep(pollInterval)
	}
}

func (p *Process) isCutFrom(dialer *Process) bool {
	if dialer == nil {
		return false
	}
	_, isCut := p.cutPeers.Load(dialer.KnownID())
	return isCut || p.paused.Load() || dialer.paused.Load()
}

// dialerOf identifies the member at the other end by its process ID. It returns nil for the test's own connections.
func dialerOf(conn *net.UnixConn) (dialer *Process) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil
	}
	raw.Control(func(fd uintptr) {
		if peer, err := syscall.GetsockoptUcred(int(fd), syscall.SOL_SOCKET, syscall.SO_PEERCRED); err == nil {
			process, _ := processes.Load(int(peer.Pid))
			dialer, _ = process.(*Process)
		}
	})
	return dialer
}
