package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt/bench/rig"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
	"github.com/redoubt-dr/redoubt/systest/lan"
)

// longLink is each direction of a link of 100 Mbit/s with a round trip of 80 ms.
var longLink = lan.Way{Rate: 100e6 / 8, Delay: 40 * time.Millisecond}

// measureLink compares replication with a plain TCP stream between the same two network namespaces.
func measureLink(ctx context.Context, o options, r *results) (err error) {
	const chunk = 1 << 20
	data := make([]byte, o.seconds*32*chunk)
	r.Conditions = fmt.Sprintf("A link of 100 Mbit/s with a round trip of 80 ms. Each round lasts from the first byte of %s of incompressible data until the last is acknowledged.", size(int64(len(data))))
	rate := r.addRow(row{Name: "Replication of one group", Unit: "Mbit/s", Rival: "TCP stream", Min: 0.9})
	if err := lan.Can(); err != nil {
		return fmt.Errorf("cannot create network namespaces: %w", err)
	}
	network, err := lan.New(2, 1500)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, network.Close()) }()
	near, far := network.Host(0), network.Host(1)
	image := filepath.Join(o.dir, "image")
	if err := rig.RandomImage(image, int64(len(data))); err != nil {
		return err
	}
	// The nodes share a namespace, so that only the link costs the emulation processor time.
	node := site.Host{Addr: far.Addr, In: far.In()}
	p, err := protect(ctx, o, image, site.Options{Hosts: []site.Host{{Addr: near.Addr, In: near.In()}, node, node, node}})
	if err != nil {
		return err
	}
	defer p.Close()
	network.Both(0, 1, longLink)
	// The connections that made the first copy have measured a fast link, so replace them.
	if err := errors.Join(p.Source.Stop(time.Minute), p.Source.Start(), p.findDisk(ctx), p.drain(ctx)); err != nil {
		return err
	}
	disk, err := oracle.Dial(ctx, p.disk.Socket, p.disk.Export)
	if err != nil {
		return err
	}
	defer disk.Close()
	sender, receiver, err := connect(near, far)
	if err != nil {
		return err
	}
	defer sender.Close()
	defer receiver.Close()

	timed := func(record func(float64), send func() error) func() error {
		return func() error {
			if _, err := rand.Read(data); err != nil {
				return err
			}
			start := time.Now()
			if err := errors.Join(send(), ctx.Err()); err != nil {
				return err
			}
			record(float64(len(data)) * 8 / 1e6 / time.Since(start).Seconds())
			return nil
		}
	}
	ours := timed(rate.add, func() error {
		for off := 0; off < len(data); off += chunk {
			if err := disk.Write(data[off:off+chunk], uint64(off), false); err != nil {
				return err
			}
		}
		return errors.Join(disk.Flush(), p.drain(ctx))
	})
	theirs := timed(rate.addRival, func() error { return stream(sender, receiver, data) })
	for round := range o.rounds {
		if err := interleave(round, ours, theirs); err != nil {
			return err
		}
	}
	return nil
}

// stream sends data over a connection, and waits for one byte that acknowledges it.
func stream(sender, receiver net.Conn, data []byte) error {
	deadline := time.Now().Add(rig.Timeout)
	if err := errors.Join(sender.SetDeadline(deadline), receiver.SetDeadline(deadline)); err != nil {
		return err
	}
	received := make(chan error, 1)
	go func() {
		_, err := io.CopyN(io.Discard, receiver, int64(len(data)))
		if err == nil {
			_, err = receiver.Write([]byte{1})
		}
		received <- err
	}()
	_, err := sender.Write(data)
	if err == nil {
		_, err = sender.Read(make([]byte, 1))
	}
	return errors.Join(err, <-received)
}

// connect returns both ends of a TCP connection between two hosts.
func connect(from, to *lan.Host) (sender, receiver net.Conn, err error) {
	l, err := lan.InNamespace(to.Namespace(), func() (net.Listener, error) { return net.Listen("tcp", to.Addr+":0") })
	if err != nil {
		return nil, nil, err
	}
	defer l.Close()
	if sender, err = lan.InNamespace(from.Namespace(), func() (net.Conn, error) { return net.Dial("tcp", l.Addr().String()) }); err != nil {
		return nil, nil, err
	}
	if receiver, err = l.Accept(); err != nil {
		return nil, nil, errors.Join(err, sender.Close())
	}
	return sender, receiver, nil
}
