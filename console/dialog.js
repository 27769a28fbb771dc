// @ts-check
// The confirmation dialog for an action that changes the store.
import { h } from './dom.js'

/**
 * @param {string} question
 * @param {[no: string, yes: string]} answers
 * @param {import('./dom.js').Child[]} content
 * @returns {Promise<boolean>}
 */
export function confirmed(question, [no, yes], ...content) {
  /** @type {HTMLDialogElement} */
  const dialog = h(
    'dialog',
    { class: 'card', 'aria-labelledby': 'question' },
    h('h2', { id: 'question' }, question),
    content,
    h(
      'div',
      { class: 'actions' },
      h('button', { type: 'button', click: () => dialog.close() }, no),
      h('button', { type: 'button', class: 'danger', click: () => dialog.close('yes') }, yes),
    ),
  )
  // The dialog is part of the view, so that it is removed when the user navigates away.
  document.querySelector('main')?.append(dialog)
  dialog.showModal()
  return new Promise((resolve) => {
    dialog.addEventListener('close', () => {
      dialog.remove()
      resolve(dialog.returnValue === 'yes')
    })
  })
}
