"""One more worker of the consumer in mails.ts. It shares the mails with the workers in Node.js."""
import json, os, pathlib, urllib.request

URL = os.environ["TETRALOG_URL"] + "/consumers/mails/"
HEADERS = {"Authorization": "Bearer " + os.environ["TETRALOG_TOKEN"], "Content-Type": "application/json"}
OUTBOX = pathlib.Path(os.environ["SHOP_OUTBOX"])
direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def call(action, body):
    request = urllib.request.Request(URL + action, json.dumps(body).encode(), HEADERS)
    with direct.open(request, timeout=60) as response:
        return json.load(response)


def send(event):
    try:
        with open(OUTBOX / event["id"], "x") as mail:
            mail.write(f"Your {event['entity']} is {event['fact']}.\n")
        print(f"Python has sent the mail for {event['entity']}.", flush=True)
    except FileExistsError:
        pass  # The event's id is the idempotency key, so this is a repetition.


try:
    while True:
        for lease in call("receive", {"limit": 1, "waitMs": 20_000}):
            send(lease["event"])
            call("settle", {"done": [lease["lease"]]})
except (OSError, KeyboardInterrupt) as reason:
    print(f"The worker in Python has stopped: {reason!r}")
