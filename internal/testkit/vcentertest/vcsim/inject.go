package main

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"time"

	"github.com/vmware/govmomi/simulator"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/redoubt-dr/redoubt/internal/testkit/vcentertest"
)

var (
	soapMethod   = regexp.MustCompile(`<Body[^>]*><(\w+)`)
	returnedTask = regexp.MustCompile(`<returnval type="Task">([^<]+)<`)
)

// callOf returns the SOAP method of a request, or else its HTTP method.
func callOf(r *http.Request) string {
	if r.URL.Path != "/sdk" {
		return r.Method
	}
	body, _ := io.ReadAll(r.Body) // The simulator rejects a partial request.
	r.Body = io.NopCloser(bytes.NewReader(body))
	if m := soapMethod.FindSubmatch(body); m != nil {
		return string(m[1])
	}
	return r.Method
}

func writeFailure(w http.ResponseWriter, f vcentertest.Failure) {
	if f == vcentertest.BadGateway {
		w.WriteHeader(http.StatusBadGateway)
		return
	}
	w.WriteHeader(http.StatusInternalServerError)
	fmt.Fprintf(w, `<e:Envelope xmlns:e="http://schemas.xmlsoap.org/soap/envelope/" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"><e:Body><e:Fault>`+
		`<faultcode>ServerFaultCode</faultcode><faultstring>%s</faultstring><detail><%[1]sFault xmlns="urn:vim25" xsi:type="%[1]s"/></detail></e:Fault></e:Body></e:Envelope>`, f)
}

// awaitTask waits while the task in a SOAP answer is running. A task that waits for the client is queued.
func (s *server) awaitTask(answer string) {
	m := returnedTask.FindStringSubmatch(answer)
	if m == nil {
		return
	}
	task := s.registry.Get(types.ManagedObjectReference{Type: "Task", Value: m[1]}).(*simulator.Task)
	for running := true; running; time.Sleep(200 * time.Microsecond) {
		s.registry.WithLock(&simulator.Context{Map: s.registry}, task, func() { running = task.Info.State == types.TaskInfoStateRunning })
	}
}
