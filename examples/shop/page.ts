// The page that shows the shop. It draws the overview again whenever something happens.

/** `shops` are the addresses of the shop's nodes, and `stores` those of the store's servers. */
export const pageFor = (shops: string[], stores: string[]): string => `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>Shop</title>
<style>
  body { font: 1rem/1.5 system-ui; max-width: 44rem; margin: 2rem auto; padding: 0 1rem }
  form { display: flex; gap: .5rem; margin: .5rem 0 }
  input { flex: 1; min-width: 4rem }
  table { width: 100%; border-collapse: collapse; margin-top: 1rem }
  th, td { text-align: left; padding: .25rem; border-bottom: 1px solid #ccc }
</style>
<h1>Shop</h1>
<form id="delivery">
  <input name="item" placeholder="item" aria-label="item" required>
  <input name="quantity" type="number" min="1" value="10" aria-label="quantity">
  <button>Add to the stock</button>
</form>
<form id="order">
  <input name="customer" placeholder="customer" aria-label="customer" required>
  <input name="address" placeholder="address" aria-label="address">
  <input name="item" placeholder="item" aria-label="item" required>
  <input name="quantity" type="number" min="1" value="1" aria-label="quantity">
  <button>Order</button>
</form>
<p id="message" role="status"></p>
<table><thead><tr><th>item<th>left</thead><tbody id="items"></tbody></table>
<table><thead><tr><th>customer<th>address<th>order<th>status<th></thead><tbody id="orders"></tbody></table>
<script type="module">
  import { connect } from '/client.js'

  const at = (id) => document.getElementById(id)
  const shops = ${JSON.stringify(shops)}
  let turn = 0

  // Repeats a request at the next node until one answers. By its key, the shop recognises a repetition.
  async function call(method, path, body) {
    const request = { method, headers: { 'idempotency-key': crypto.randomUUID() }, body: JSON.stringify(body) }
    for (; ; turn++) {
      try {
        const response = await fetch(shops[turn % shops.length] + path, { ...request, signal: AbortSignal.timeout(3000) })
        if (response.status < 500) return await response.json()
      } catch {
        // That worker or node is down.
      }
      await new Promise((resolve) => setTimeout(resolve, 200))
    }
  }

  async function post(path, body) {
    at('message').textContent = (await call('POST', path, body)).error ?? ''
  }

  function row(...cells) {
    const tr = document.createElement('tr')
    for (const cell of cells) tr.insertCell().append(cell)
    return tr
  }

  const steps = { confirmed: ['Pay', 'payment'], paid: ['Ship', 'shipment'] }

  function nextStep({ id, status }) {
    if (!(status in steps)) return ''
    const [textContent, action] = steps[status]
    const button = Object.assign(document.createElement('button'), { textContent })
    button.onclick = () => post('/orders/' + id + '/' + action)
    return button
  }

  function address({ customer, address }) {
    if (address === null) return ''
    const button = Object.assign(document.createElement('button'), { textContent: 'Erase' })
    button.onclick = () => call('DELETE', '/customers/' + encodeURIComponent(customer))
    const cell = document.createElement('span')
    cell.append(address + ' ', button)
    return cell
  }

  async function draw() {
    const { orders, items } = await call('GET', '/overview')
    at('items').replaceChildren(...Object.entries(items).map(([name, left]) => row(name, left)))
    at('orders').replaceChildren(
      ...orders.map((order) =>
        row(order.customer, address(order), order.quantity + ' × ' + order.item, order.status, nextStep(order)),
      ),
    )
  }

  at('delivery').onsubmit = (event) => {
    event.preventDefault()
    const { item, quantity } = Object.fromEntries(new FormData(event.target))
    post('/items/' + encodeURIComponent(item) + '/deliveries', { quantity: Number(quantity) })
  }
  at('order').onsubmit = (event) => {
    event.preventDefault()
    const order = Object.fromEntries(new FormData(event.target))
    post('/orders', { ...order, quantity: Number(order.quantity) })
  }

  // The client asks for a token at every call and reconnection, so keep it for a few seconds.
  let cached
  async function token() {
    if (!cached || Date.now() > cached.until) cached = { answer: call('POST', '/tokens'), until: Date.now() + 10_000 }
    return (await cached.answer).token
  }

  // The client reconnects on its own, with a new token, and misses nothing. Its first batch comes at once, even if it is empty.
  const store = connect(${JSON.stringify(stores)}, { token })
  for await (const batch of store.subscribe({}, { from: 'now' }).batches()) await draw()
</script>
`
