// The page that shows the shop. It draws the overview again whenever something happens.

export const page = `<!doctype html>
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
  const at = (id) => document.getElementById(id)

  // One id for each click: if the request has to be repeated, the shop knows it again.
  async function post(path, body = {}) {
    const headers = { 'idempotency-key': crypto.randomUUID() }
    const response = await fetch(path, { method: 'POST', headers, body: JSON.stringify(body) })
    at('message').textContent = response.ok ? '' : (await response.json()).error
  }

  function row(...cells) {
    const tr = document.createElement('tr')
    for (const cell of cells) tr.insertCell().append(cell)
    return tr
  }

  const steps = { confirmed: ['Pay', 'payment'], paid: ['Ship', 'shipment'] }

  function nextStep(id, { status }) {
    if (!(status in steps)) return ''
    const [textContent, action] = steps[status]
    const button = Object.assign(document.createElement('button'), { textContent })
    button.onclick = () => post('/orders/' + id + '/' + action)
    return button
  }

  function address({ customer, address }) {
    if (address === undefined) return ''
    const button = Object.assign(document.createElement('button'), { textContent: 'Erase' })
    button.onclick = () => fetch('/customers/' + encodeURIComponent(customer), { method: 'DELETE' })
    const cell = document.createElement('span')
    cell.append(address + ' ', button)
    return cell
  }

  async function draw() {
    const { orders, items } = await (await fetch('/overview')).json()
    at('items').replaceChildren(...Object.entries(items).map(([name, left]) => row(name, left)))
    at('orders').replaceChildren(
      ...Object.entries(orders).map(([id, order]) =>
        row(order.customer, address(order), order.quantity + ' × ' + order.item, order.status, nextStep(id, order)),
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

  // The browser connects again on its own, and asks for what it has missed.
  const events = new EventSource('/events')
  events.onopen = draw
  events.onmessage = draw
</script>
`
