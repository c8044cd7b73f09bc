package memnet

import (
	"context"
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func connect(t *testing.T, n *Network) (client *Port, near, far net.Conn) {
	t.Helper()
	l, err := n.Attach("b").Listen("b:1")
	if err != nil {
		t.Fatal(err)
	}
	client = n.Attach("a")
	if near, err = client.Dial(t.Context(), "b:1"); err != nil {
		t.Fatal(err)
	}
	if far, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	return client, near, far
}

func TestShortPartitionDelaysData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		_, near, far := connect(t, n)
		n.Cut("b", "a")
		began := time.Now()
		time.AfterFunc(time.Second, n.Heal)
		_, err := near.Write([]byte("hello"))
		if err = errors.Join(err, near.Close()); err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(far); string(got) != "hello" || err != nil || time.Since(began) != time.Second {
			t.Errorf("read %q after %v: %v", got, time.Since(began), err)
		}
	})
}

func TestLongPartitionEndsConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		client, _, far := connect(t, n)
		n.Cut("a", "b")
		if _, err := far.Read(make([]byte, 1)); !errors.Is(err, syscall.ETIMEDOUT) {
			t.Errorf("read: %v", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := client.Dial(ctx, "b:1"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("dial across the partition: %v", err)
		}
		if _, err := n.Attach("c").Dial(t.Context(), "b:1"); err != nil {
			t.Errorf("dial from a third host: %v", err)
		}
	})
}

func TestClosedPortIsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, _, far := connect(t, New())
		client.Close()
		if _, err := far.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("read: %v", err)
		}
		if _, err := client.Dial(t.Context(), "b:1"); err == nil {
			t.Error("a dead process has connected")
		}
	})
}

func TestDropStopsOneDirection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		_, near, far := connect(t, n)
		n.Drop("a", "b")
		for _, c := range []net.Conn{near, far} {
			if _, err := c.Write([]byte{1}); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := near.Read(make([]byte, 1)); err != nil {
			t.Errorf("read from b: %v", err)
		}
		if _, err := far.Read(make([]byte, 1)); !errors.Is(err, syscall.ETIMEDOUT) {
			t.Errorf("read from a: %v", err)
		}
	})
}
