// Answers every request with the same headers and body. See bare-http-server.ts for usage.
package main

import (
	"encoding/json"
	"log"
	"net/http"
	"os"
	"strconv"
)

type order struct {
	Port    int
	Headers []string
	Body    string
}

func main() {
	var told order
	if err := json.Unmarshal([]byte(os.Args[1]), &told); err != nil {
		log.Fatal(err)
	}
	body := []byte(told.Body)
	answer := func(response http.ResponseWriter, _ *http.Request) {
		for at := 0; at+1 < len(told.Headers); at += 2 {
			response.Header()[told.Headers[at]] = []string{told.Headers[at+1]}
		}
		response.Write(body)
	}
	log.Fatal(http.ListenAndServe("127.0.0.1:"+strconv.Itoa(told.Port), http.HandlerFunc(answer)))
}
