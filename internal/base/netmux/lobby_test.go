package netmux

import "testing"

func TestLobby(t *testing.T) {
	var l Lobby[string]
	places := map[string]*Place{}
	enter := func(c, wantOut string) {
		t.Helper()
		places[c] = &Place{}
		if out, full := l.Enter(c, places[c], 2); out != wantOut || full != (wantOut != "") || !places[c].Taken() {
			t.Errorf("%s enters, %q leaves, want %q", c, out, wantOut)
		}
	}
	enter("a", "")
	enter("b", "")
	enter("c", "a")
	if places["a"].Taken() {
		t.Error("a has a place still")
	}
	places["a"].Leave() // again: nothing
	places["b"].Leave()
	enter("d", "")
	enter("e", "c")
}
