package events

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// JSONLine returns an event as one line of JSON, without the line break.
func JSONLine(e *adminv1.Event) ([]byte, error) {
	b, err := protojson.MarshalOptions{UseProtoNames: true, EmitUnpopulated: true}.Marshal(e)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer // protojson varies its white space on purpose.
	err = json.Compact(&out, b)
	return out.Bytes(), err
}

// WriteJSON writes one JSON document with an event in each line. It ends with the anchor of the
// last event, which it also returns.
func WriteJSON(w io.Writer, list iter.Seq2[*adminv1.Event, error]) (anchor string, _ error) {
	out, separator := bufio.NewWriter(w), "\n"
	fmt.Fprint(out, `{"events":[`)
	for e, err := range list {
		if err != nil {
			return "", err
		}
		line, err := JSONLine(e)
		if err != nil {
			return "", err
		}
		if _, err := fmt.Fprintf(out, "%s%s", separator, line); err != nil {
			return "", err
		}
		separator, anchor = ",\n", fmt.Sprintf("%d:%s", e.Seq, e.Hash)
	}
	fmt.Fprintf(out, "\n],\"anchor\":%q}\n", anchor)
	return anchor, out.Flush()
}

// innerFormula matches a formula that starts a cell if a spreadsheet splits rows at semicolons or
// tabs. Such a spreadsheet does not recognise our quotes, so a line break starts a cell too.
var innerFormula = regexp.MustCompile(`([;\t\r\n])([\pZ"]*[-=+@＝＋－＠])`)

// WriteCSV is like WriteJSON for spreadsheets. The byte order mark tells them that it is UTF-8.
func WriteCSV(w io.Writer, list iter.Seq2[*adminv1.Event, error]) (anchor string, _ error) {
	if _, err := io.WriteString(w, "\ufeffseq,time,node,person,kind,action,object,id,old_value,new_value,outcome,codes,text,hint,previous_hash,hash\n"); err != nil {
		return "", err
	}
	out := csv.NewWriter(w)
	for e, err := range list {
		if err != nil {
			return "", err
		}
		row := []string{strconv.FormatUint(e.Seq, 10), e.Time.AsTime().Format(time.RFC3339Nano), e.Node, e.Person, e.Kind, e.Action, e.Object, e.Id,
			e.OldValue, e.NewValue, e.Outcome, strings.Join(e.Codes, " "), e.Text, e.Hint, e.PreviousHash, e.Hash}
		for i, cell := range row {
			if start := strings.TrimLeftFunc(cell, unicode.IsSpace); strings.IndexAny(start, "=+-@＝＋－＠") == 0 || strings.IndexAny(cell, "\t\r\n") == 0 {
				row[i] = "'" + cell // Otherwise a spreadsheet would run it as a formula.
			}
			row[i] = innerFormula.ReplaceAllString(row[i], "$1'$2")
		}
		if err := out.Write(row); err != nil {
			return "", err
		}
		anchor = fmt.Sprintf("%d:%s", e.Seq, e.Hash)
	}
	out.Flush()
	return anchor, out.Error()
}

// VerifyExport checks what WriteJSON wrote of a whole log, and that it contains the anchors.
func VerifyExport(r io.Reader, anchors []Anchor) (Report, error) {
	in := bufio.NewReader(r)
	if mark, _ := in.Peek(3); string(mark) == "\ufeff" {
		_, _ = in.Discard(3) // The bytes are in the buffer.
	}
	d, v := json.NewDecoder(in), newVerifier(anchors)
	if t, _ := d.Token(); t != json.Delim('{') {
		return Report{}, fmt.Errorf("it is not a JSON export of events; a CSV file cannot be verified: %w", redoubt.ErrInvalid)
	}
	anchor, err := readExport(d, v)
	switch {
	case err != nil:
		v.problem("the file is cut off or malformed after event %d: %v", v.Last.Seq, err)
	case v.Last.Seq == 0:
		v.problem("the file contains no events")
	case anchor != v.Last.String():
		v.problem("the file's events end at number %d, but its anchor is %q", v.Last.Seq, redoubt.Clip(anchor, 100))
	}
	return v.finish(true), nil
}

func readExport(d *json.Decoder, v *verifier) (anchor string, _ error) {
	for d.More() {
		key, err := d.Token()
		switch {
		case err != nil:
		case key == "anchor":
			err = d.Decode(&anchor)
		case key == "events":
			err = readEvents(d, v)
		default:
			err = fmt.Errorf("unknown field %q", key)
		}
		if err != nil {
			return "", err
		}
	}
	if _, err := d.Token(); err != nil {
		return "", err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return "", errors.New("there is more text after the end")
	}
	return anchor, nil
}

func readEvents(d *json.Decoder, v *verifier) error {
	if t, _ := d.Token(); t != json.Delim('[') {
		return errors.New("the events are not a list")
	}
	for d.More() {
		var text json.RawMessage
		var m adminv1.Event
		if err := d.Decode(&text); err != nil {
			return err
		}
		if err := protojson.Unmarshal(text, &m); err != nil {
			return err
		}
		e := Event{Seq: m.Seq, Time: m.Time.AsTime(), Node: m.Node, Person: m.Person, Kind: m.Kind, Action: m.Action, Object: m.Object, ID: m.Id,
			Old: m.OldValue, New: m.NewValue, Outcome: m.Outcome, Codes: m.Codes, Text: m.Text, Hint: m.Hint}
		err := errors.Join(e.Prev.UnmarshalText([]byte(m.PreviousHash)), e.Hash.UnmarshalText([]byte(m.Hash)))
		if err != nil || e.sum() != e.Hash || e.Time.Nanosecond()%1000 != 0 {
			v.problem("event %d was changed: its content does not match its hash", e.Seq)
		}
		v.add(&e)
	}
	_, err := d.Token()
	return err
}
