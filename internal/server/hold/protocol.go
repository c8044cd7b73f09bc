package hold

import (
	"encoding/json"
	"errors"
	"io"
	"time"
)

// request asks for a hold. After a successful one, the next request is empty and asks for the release.
type request struct {
	Mode    Mode
	Devices []string
	Limit   time.Duration
}

// reply answers a request.
type reply struct {
	Expired   bool
	Unflushed bool
	Error     string
}

func replyWith(err error) reply {
	if err == nil {
		return reply{}
	}
	return reply{errors.Is(err, ErrExpired), errors.Is(err, ErrUnflushed), err.Error()}
}

func (r reply) err() error {
	switch {
	case r.Expired:
		return ErrExpired
	case r.Unflushed:
		return ErrUnflushed
	case r.Error != "":
		return errors.New(r.Error)
	}
	return nil
}

// receive passes messages on until the connection ends.
func receive[T any](conn io.Reader, messages chan<- T) {
	for decoder := json.NewDecoder(conn); ; {
		var m T
		if decoder.Decode(&m) != nil {
			return
		}
		messages <- m
	}
}
